// A shop in Express. Its argument says how it logs out: by `destroy`, or with `passport`. `Shop` in ../actors.py describes its pages.

import { createRequire } from "node:module";
import { promisify } from "node:util";
import { Client } from "gossip-sidecar";
import { SessionStore } from "gossip-sidecar/express";

// Only `require` looks into NODE_PATH.
const require = createRequire(import.meta.url);
const [express, session, passport] = ["express", "express-session", "passport"].map((name) => require(name));

const usesPassport = process.argv[2] === "passport";
const milliseconds = (seconds) => (seconds ? seconds * 1000 : undefined);
const call = (object, method, ...values) => promisify(object[method]).call(object, ...values);

const app = express();
app.use(
  session({
    store: new SessionStore({ longest: milliseconds(process.env.LONGEST) }),
    name: "sid",
    secret: process.env.SECRETS.split(" "),
    cookie: process.env.AGE ? { maxAge: milliseconds(process.env.AGE) } : {},
    rolling: Boolean(process.env.AGE),
    // One shop has the recommended options, and the other the defaults.
    resave: !usesPassport,
    saveUninitialized: !usesPassport,
  }),
);

if (usesPassport) {
  passport.serializeUser((user, done) => done(null, user));
  passport.deserializeUser((user, done) => done(null, user));
  app.use(passport.session());
}

async function logIn(request) {
  if (usesPassport) return call(request, "login", "ann", { keepSessionInfo: true });

  const { cart } = request.session;
  await call(request.session, "regenerate");
  Object.assign(request.session, { cart, user: "ann" });
  await call(request.session, "save");
}

/** Returns the status. */
async function act(request) {
  const { params, query } = request;
  if (params.name === "about") return 200;
  if (params.name === "visit") {
    request.session.cart = "hat";
  } else if (params.name === "login") {
    await logIn(request);
    if (query.remember) request.session.cookie.maxAge = milliseconds(query.remember);
    else if (!process.env.AGE) request.session.cookie.expires = false;
  } else if (params.name === "logout") {
    // As a middleware against forged requests would.
    if ("token" in query) request.session.token = "token";

    // Like many applications, this one looks for no error of `destroy`.
    await (usesPassport ? call(request, "logout") : new Promise((resolve) => request.session.destroy(() => resolve())));
  } else if (!(request.user ?? request.session.user)) {
    return 401;
  } else if (params.name === "save") {
    if (query.gate) await new Client().get(query.gate, { wait: 60_000 });
    request.session.cart = query.cart;
  }
  return 200;
}

app.get("/stream", async (request, response) => {
  request.session.user = "ann";
  response.write("logged in\n");
  await new Client().get("gate", { wait: 60_000 });
  response.end();
});
app.get("/:name", (request, response, next) => {
  // express-session holds the last byte back until it has saved, so there must be one.
  act(request).then((status) => response.status(status).send(`${request.session?.cart ?? ""}\n`), next);
});
app.use((error, _request, response, next) => (response.headersSent ? next(error) : response.status(500).send(error.message)));
app.listen(8000, process.env.IP);
