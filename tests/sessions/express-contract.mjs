// What express-session documents for any caller of a store. test_packages.py runs this where the package is installed.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { promisify } from "node:util";
import { Client } from "gossip-sidecar";
import { SessionStore } from "gossip-sidecar/express";

const HOUR_MS = 3_600_000;

// The map remembers a destroyed id, so each run needs keys of its own.
const prefix = `contract/${process.pid}/`;
const store = new SessionStore({ prefix, age: 3 * HOUR_MS });
const [get, set, touch, destroy] = ["get", "set", "touch", "destroy"].map((name) => promisify(store[name].bind(store)));

async function hoursOfData() {
  const sidecar = new Client();
  const [key] = [...(await sidecar.entries(prefix)).keys()].filter((it) => it.endsWith("/d"));
  return Math.round((await sidecar.entriesOf([key])).get(key).ttl / HOUR_MS);
}

assert(store instanceof EventEmitter);
assert.equal(await get("id"), null);

await set("id", { cookie: { originalMaxAge: null }, user: "ann" });
assert.deepEqual([(await get("id")).user, await hoursOfData()], ["ann", 3], "set inserts");
await set("id", { cookie: { originalMaxAge: HOUR_MS }, user: "bob" });
assert.deepEqual([(await get("id")).user, await hoursOfData()], ["bob", 1], "and updates");

await touch("id", { cookie: { originalMaxAge: 2 * HOUR_MS }, user: "eve" });
assert.deepEqual([(await get("id")).user, await hoursOfData()], ["bob", 2], "touch changes only the expiry");

const changed = Object.assign(await get("id"), { user: "cy", cookie: { originalMaxAge: HOUR_MS } });
await Promise.all([set("id", changed), touch("id", changed)]);
assert.equal((await get("id")).user, "cy", "touch does not undo a save that is on its way");

const loaded = await get("id");
await destroy("id");
for (const late of [loaded, structuredClone(loaded)]) {
  await set("id", Object.assign(late, { cart: "hat" }));
  await touch("id", late);
  assert.equal(await get("id"), null, "nothing brings a destroyed session back");
}

const [all, length, clear] = ["all", "length", "clear"].map((name) => promisify(store[name].bind(store)));
for (const user of ["ann", "bob"]) await set(user, { cookie: {}, user });
const listed = (await all()).find((it) => it.user === "ann");
assert.equal(await get(listed.id), null, "a listed id opens nothing");
await destroy(listed.id);
assert.deepEqual([await get("ann"), await length()], [null, 1], "but ends its session");
assert.equal(await store.logOutAll(async () => false), 0, "a promise is no yes");
await clear();
assert.deepEqual([await get("bob"), await length()], [null, 0]);

await destroy("id");
const away = new SessionStore({ client: new Client("/no/such/socket") });
await assert.rejects(promisify(away.get.bind(away))("id"), /no answer from the sidecar/);
assert.throws(() => new SessionStore({ ttl: 60 }), /the option ttl/);
