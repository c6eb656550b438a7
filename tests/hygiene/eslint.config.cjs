// The rules that ESLint recommends. Its package that lists them, @eslint/js, is only in npm's registry.

const { builtinRules } = require.main.require("../lib/unsupported-api");

const recommended = [...builtinRules].filter(([, rule]) => rule.meta.docs?.recommended).map(([name]) => [name, "error"]);
const globals = Object.getOwnPropertyNames(globalThis).map((name) => [name, "readonly"]);

module.exports = [
  { rules: Object.fromEntries(recommended), languageOptions: { globals: Object.fromEntries(globals) } },
  { files: ["**/*.js"], languageOptions: { sourceType: "commonjs" } },
];
