// Lets test_scenarios.py use client.mjs. `Driver` in actors.py describes the lines that this reads and writes.

import dns from "node:dns";
import { existsSync, writeSync } from "node:fs";
import net from "node:net";
import { createInterface } from "node:readline";
import { inspect } from "node:util";
import { Client, DEFAULT_ADDRESS, SidecarError } from "../../../clients/node/index.mjs";

// Like Node 18 on a machine with IPv6, whichever Node and machine this is.
net.setDefaultAutoSelectFamily?.(false);
const lookUp = dns.lookup;
dns.lookup = (host, options, callback) => {
  if (host !== "localhost") return lookUp(host, options, callback);

  const all = [{ address: "::1", family: 6 }, { address: "127.0.0.1", family: 4 }];
  if (options.verbatim === false) all.reverse();
  process.nextTick(callback, null, ...(options.all ? [all] : [all[0].address, all[0].family]));
};

const showEntry = (entry) => entry && { hex: entry.value.toString("hex"), etag: entry.etag };
const showEntries = (entries) => Object.fromEntries([...entries].map(([key, entry]) => [key, showEntry(entry)]));
const showError = (error) => ({ status: error.status ?? 0, reason: error.reason ?? error.message });

function optionsOf({ ttl, wait, replicas, if_match, if_absent }) {
  return { ttl: ttl && ttl * 1000, wait: wait && wait * 1000, replicas, ifMatch: if_match, ifAbsent: if_absent };
}

async function messageOf(slip) {
  try {
    await slip();
    return "no error";
  } catch (error) {
    return error.message;
  }
}

let client, copy, endHanging;
const mayGoOn = new Promise((resolve) => (endHanging = resolve));
const changes = [];
const errors = [];

const calls = {
  default_address: () => DEFAULT_ADDRESS,
  connect({ address, token, timeout }) {
    client = new Client(address, token, { timeout: timeout && timeout * 1000 });
  },
  print_client: () => inspect([client, copy], { depth: null, showHidden: true }),
  get: (request) => client.get(request.key, optionsOf(request)),
  entry: async ({ key }) => showEntry(await client.entry(key)),
  entries: async ({ key }) => showEntries(await client.entries(key)),
  put: (request) => client.put(request.key, Buffer.from(request.hex, "hex"), optionsOf(request)),
  delete: (request) => client.delete(request.key, optionsOf(request)),
  get_many: async ({ keys }) => Object.fromEntries(await client.getMany(keys)),
  entries_of: async ({ keys }) => showEntries(await client.entriesOf(keys)),
  put_many: (request) => client.putMany(new Map(request.pairs.map(([key, hex]) => [key, Buffer.from(hex, "hex")])), optionsOf(request)),
  delete_many: (request) => client.deleteMany(request.keys, optionsOf(request)),
  delete_prefix: (request) => client.deletePrefix(request.key, optionsOf(request)),
  put_at_once: ({ keys }) => Promise.all(keys.map((key) => client.put(key, key))),
  get_at_once: ({ keys }) => Promise.all(keys.map((key) => client.get(key))),
  put_after_pause({ key, until_file }) {
    writeSync(2, "paused\n");
    while (!existsSync(until_file)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    return client.put(key, key);
  },
  async idioms({ key }) {
    const shared = { ttl: 60_000, wait: 60_000, replicas: "all" };
    const deletions = [];
    await client.put("a", "1", shared);
    await client.put("b", "1", false);
    await client.put("c", "1");
    new Set(["b"]).forEach((...all) => deletions.push(client.delete(...all)));

    return {
      "map with get": String(await Promise.all([key, key].map(client.get.bind(client)))) === "yes,yes",
      "map with entries": (await [key].map(client.entries.bind(client))[0]).has(key),
      "map with delete": await ["c"].map(client.delete.bind(client))[0],
      "map with a copy's get": String([key, key].map(copy.get, copy)) === "yes,yes",
      "forEach of a Set": await deletions[0],
      "the options of put for delete": await client.delete("a", shared),
      "condition && options": (await client.get(key, false)) === "yes",
      "an id as a key": (await client.get({ toString: () => key })) === "yes",
    };
  },
  slips() {
    const slips = [
      ["if_absent", () => client.put("bans/7", "new", { if_absent: true })],
      ["600000", () => client.put("bans/7", "new", 600000)],
      ["ifAbsent", () => client.delete("bans/7", { ifAbsent: true })],
      ["off", () => client.get("bans/7", "off")],
      ["5000", () => client.get("bans/7", 5000)],
      ["bans/8", () => client.get(["bans/7", "bans/8"])],
      ["Promise", () => client.get(Promise.resolve("bans/7"))],
      ["list of keys", () => client.deleteMany("bans/7")],
      ["list of keys", () => client.getMany("bans/7")],
      ["object or a Map", () => client.putMany(["bans/7", "new"])],
      ["string or bytes", () => client.putMany({ "bans/7": 1 })],
      ["undefined", () => client.deletePrefix()],
      ["limit", () => client.entries("bans/", { limit: 1 })],
      ["undefined", () => client.put(undefined, "new")],
      ["id: 7", () => client.get({ id: 7 })],
      ["NaN", () => client.delete(NaN)],
      ["undefined", () => client.follow().close()],
      ["function", () => client.follow("bans/", { onChange() {} }).close()],
      ["prefix", () => copy.get(7)],
      ["off", () => copy.get("bans/7", "off")],
      ["bans/7", () => copy.entries("bans/7")],
      ["timeOut", () => new Client(DEFAULT_ADDRESS, null, { timeOut: 1000 })],
      ["timeout", () => new Client(DEFAULT_ADDRESS, null, { timeout: "1s" })],
      ["options", () => new Client(DEFAULT_ADDRESS, { timeout: 1000 })],
    ];
    return Promise.all(slips.map(async ([word, slip]) => [word, await messageOf(slip)]));
  },
  follow({ key, throws, logs, hangs }) {
    async function onChange(key, entry) {
      changes.push([key, showEntry(entry)]);
      if (hangs) await mayGoOn;
      if (throws) throw new TypeError("the application's own bug");
    }
    function onError(error) {
      errors.push(showError(error));
      if (throws) throw new TypeError("another bug");
    }
    copy = client.follow(key, onChange, logs ? undefined : onError);
  },
  end_hanging: () => endHanging(),
  copy_wait: ({ wait }) => copy.wait(wait * 1000),
  copy_get: ({ key }) => copy.get(key),
  copy_entries: () => showEntries(copy.entries()),
  copy_state: () => ({ status: copy.status, changes, errors }),
  copy_close: () => copy.close(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: (await calls[request.call](request)) ?? null }));
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error;
    console.log(JSON.stringify({ error: showError(error) }));
  }
}
