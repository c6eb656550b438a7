// Lets scenarios.py use client.mjs. `Driver` in harness.py describes the lines that this reads and writes.

import { createInterface } from "node:readline";
import { Client, DEFAULT_ADDRESS, SidecarError } from "../../examples/clients/client.mjs";

const showEntry = (entry) => entry && { hex: entry.value.toString("hex"), etag: entry.etag };
const showEntries = (entries) => Object.fromEntries([...entries].map(([key, entry]) => [key, showEntry(entry)]));
const showError = (error) => ({ status: error.status ?? 0, reason: error.reason ?? error.message });

function optionsOf({ ttl, wait, replicas, if_match, if_absent }) {
  return { ttl: ttl && ttl * 1000, wait: wait && wait * 1000, replicas, ifMatch: if_match, ifAbsent: if_absent };
}

let client, copy;
const changes = [];
const errors = [];

const calls = {
  default_address: () => DEFAULT_ADDRESS,
  connect({ address, token }) {
    client = new Client(address, token);
  },
  get: (request) => client.get(request.key, optionsOf(request)),
  entry: async ({ key }) => showEntry(await client.entry(key)),
  entries: async ({ key }) => showEntries(await client.entries(key)),
  put: (request) => client.put(request.key, Buffer.from(request.hex, "hex"), optionsOf(request)),
  delete: (request) => client.delete(request.key, optionsOf(request)),
  put_at_once: ({ keys }) => Promise.all(keys.map((key) => client.put(key, key))),
  follow({ key, throws, logs }) {
    async function onChange(key, entry) {
      changes.push([key, showEntry(entry)]);
      if (throws) throw new TypeError("the application's own bug");
    }
    function onError(error) {
      errors.push(showError(error));
      if (throws) throw new TypeError("another bug");
    }
    copy = client.follow(key, onChange, logs ? undefined : onError);
  },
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
