// A shop in Express, with the sessions in the map, or in Redis. ../shops.py describes its pages.

import { createRequire } from "node:module";
import session from "express-session";
import { SessionStore } from "./clients/node/express.mjs";
import { Client } from "./clients/node/index.mjs";

// Only `require` finds Debian's packages.
const require = createRequire(import.meta.url);

/** Debian lacks connect-redis, so this sends its commands. */
class RedisStore extends session.Store {
  constructor(redis) {
    super();
    this.redis = redis;
  }

  get(id, callback) {
    this.redis.get(`sess:${id}`).then((text) => callback(null, JSON.parse(text)), callback);
  }

  set(id, data, callback) {
    this.redis.set(`sess:${id}`, JSON.stringify(data), { EX: secondsLeft(data) }).then(() => callback(), callback);
  }

  destroy(id, callback) {
    this.redis.del(`sess:${id}`).then(() => callback(), callback);
  }

  touch(id, data, callback) {
    this.redis.expire(`sess:${id}`, secondsLeft(data)).then(() => callback(), callback);
  }
}

function secondsLeft({ cookie }) {
  return Math.ceil((cookie.expires - Date.now()) / 1000);
}

async function inRedis(address) {
  const redis = require("redis").createClient({ url: `redis://${address}` });
  await redis.connect();
  return { store: new RedisStore(redis), get: (key) => redis.get(key), put: (key, value) => redis.set(key, value) };
}

function inMap() {
  const client = new Client();
  return { store: new SessionStore({ client }), get: (key) => client.get(key), put: (key, value) => client.put(key, value) };
}

/** Each article is 100 bytes of JSON. */
function cart(articles) {
  const article = (_, index) => ({ number: 70_000 + index, name: "Socks of grey wool, in a pack of three pairs", amount: 2, cents: 1450 });
  return Array.from({ length: Number(articles) }, article);
}

const { store, get, put } = process.env.REDIS ? await inRedis(process.env.REDIS) : inMap();
const shop = require("express")().disable("etag");

shop.post("/:name/:articles/:calls", async ({ params }, response) => {
  const value = JSON.stringify(cart(params.articles));
  for (let call = 0; call < Number(params.calls); call++) {
    if (params.name === "put") await put("cart", value);
    else if (!(await get("cart"))) return response.sendStatus(404);
  }
  response.send("done");
});

shop.use(session({ store, secret: "secret", resave: false, saveUninitialized: false, cookie: { maxAge: 3_600_000 } }));

shop.post("/login/:articles", (request, response, next) => {
  request.session.regenerate((error) => {
    if (error) return next(error);
    Object.assign(request.session, { user: 17, views: 0, cart: cart(request.params.articles) });
    response.send("done");
  });
});

shop.get("/:name/:articles", ({ params, session }, response) => {
  if (params.name !== "anonymous" && !session.user) return response.sendStatus(401);
  if (params.name === "save") session.views++;
  response.send("done");
});

shop.listen(Number(process.env.PORT), "127.0.0.1").keepAliveTimeout = 0;
