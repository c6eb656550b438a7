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

const store = new SessionStore({ longest: milliseconds(process.env.LONGEST) });
const app = express();
app.use(
  session({
    store,
    name: "sid",
    secret: process.env.SECRETS.split(" "),
    cookie: process.env.AGE ? { maxAge: milliseconds(process.env.AGE) } : {},
    rolling: Boolean(process.env.AGE),
    // One shop has the recommended options, and the other the defaults.
    resave: !usesPassport,
    saveUninitialized: !usesPassport,
    unset: process.env.UNSET,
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
}

/** Like many applications, this one looks for no error. */
async function logOut(request) {
  if (process.env.UNSET) request.session = null;
  else if (usesPassport) await new Promise((resolve) => request.logout(() => resolve()));
  else request.session.destroy();
}

async function awaitGate({ gate }) {
  if (gate) await new Client().get(gate, { wait: 60_000 });
}

/** Returns the status. */
async function act(request) {
  const { params, query } = request;
  if (params.name === "about") return 200;
  if (params.name === "visit") {
    if ("twice" in query) await call(Object.assign(request.session, { cart: "first" }), "save");
    request.session.cart = query.cart ?? "hat";
  } else if (params.name === "cart") {
    if ("saved" in query) await call(Object.assign(request.session, { cart: "first" }), "save");
    await awaitGate(query);
  } else if (params.name === "login") {
    if ("saved" in query) await call(request.session, "save");
    await logIn(request);
    if (query.remember) request.session.cookie.maxAge = milliseconds(query.remember);
    else if (!process.env.AGE) request.session.cookie.expires = false;
  } else if (params.name === "logout") {
    // As a middleware against forged requests would.
    if ("token" in query) request.session.token = "token";
    await logOut(request);
    if ("farewell" in query && request.session) request.session.message = "Goodbye";
  } else if (!(request.user ?? request.session.user)) {
    return 401;
  } else if (params.name === "save") {
    await awaitGate(query);
    request.session.cart = query.cart;
  }
  return 200;
}

app.get("/stream", async (request, response) => {
  request.session.user = "ann";
  response.write("logged in\n");
  await awaitGate({ gate: "gate" });
  response.end();
});
app.get("/hasty-logout", (request, response) => {
  request.logout(() => {});
  response.redirect("/");
});
app.get("/two-answers", (request, response) => {
  response.status(401).end();
  try {
    response.writeHead(200).end();
  } catch (error) {
    new Client().put("refusal", error.message);
  }
});
app.get("/count", (request, response, next) => {
  call(store, "all").then((all) => response.send(`${all.filter((it) => it.cart === request.query.cart).length}`), next);
});
app.get("/logout-all", (request, response, next) => {
  store.logOutAll((data) => data.cart === request.query.cart).then((count) => response.send(`${count}`), next);
});
app.all("/:name", (request, response, next) => {
  act(request).then((status) => response.status(status).send(`${request.session?.cart ?? ""}\n`), next);
});
app.use((error, _request, response, next) => {
  // Express's own handler takes the error's status too.
  if (response.headersSent) next(error);
  else response.status(error.status >= 400 && error.status < 500 ? error.status : 500).send(error.message);
});
app.listen(8000, process.env.IP);
