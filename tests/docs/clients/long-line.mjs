// Prints how many times the Node client's live copy searches a long value for line ends. The value arrives in many chunks.
// Usage: node long-line.mjs ADDRESS
import { Client } from "../../../clients/node/index.mjs";

const LENGTH = 1_000_000;

const sidecar = new Client(process.argv[2]);
await sidecar.put("long/value", "x".repeat(LENGTH));

let searched = 0;
const split = String.prototype.split;
String.prototype.split = function (separator, limit) {
  if (separator === "\n") searched += this.length;
  return split.call(this, separator, limit);
};

const copy = sidecar.follow("long/");
await copy.wait();
console.log(`${copy.get("long/value").length} characters, searched ${Math.round(searched / LENGTH)} times`);

copy.close();
await sidecar.delete("long/value");
