// Follows a prefix from Node 18 or later. Prints each change until the key PREFIX + "end" exists.
// In a browser, EventSource does what events() does here.
//
// Usage: node feed.mjs [SERVER [PREFIX]]
// SERVER is a URL or the absolute path of a Unix socket.

import { once } from "node:events";
import { existsSync, realpathSync } from "node:fs";
import http from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";

// Uses node:http, since fetch cannot reach a Unix socket.
async function send(server, options) {
  const request = server.startsWith("/") ? http.request({ ...options, socketPath: server }) : http.request(server, options);
  request.on("timeout", () => request.destroy());
  request.on("error", () => {}); // Errors surface in once(), or while the response is read.
  const [response] = await once(request.end(), "response");
  return response;
}

// Yields the name and data of each event, reconnecting as needed.
export async function* events(server, prefix) {
  const path = `/map?prefix=${encodeURIComponent(prefix)}`;
  let lastId = "";
  for (;;) {
    try {
      const headers = { Accept: "text/event-stream", "Last-Event-ID": lastId };
      // Three missed heartbeats mean that the connection is dead.
      const feed = await send(server, { path, headers, timeout: 45_000 });
      if (![200, 503].includes(feed.statusCode)) throw new Error(`${feed.statusCode} ${await text(feed)}`);
      let pending = "";
      for await (const chunk of feed.setEncoding("utf8")) {
        const blocks = (pending + chunk).split("\n\n");
        pending = blocks.pop();
        for (const block of blocks) {
          const fields = Object.fromEntries(block.split("\n").map((line) => line.split(/: (.*)/s)));
          lastId = fields.id ?? lastId;
          if (fields.event) yield [fields.event, JSON.parse(fields.data)];
        }
      }
    } catch (error) {
      if (!error.syscall && !error.code?.startsWith("ECONN")) throw error;
    }
    await sleep(200);
  }
}

function report(key, values) {
  if (values.has(key)) console.log("%s =", key, values.get(key));
  else console.log("%s is gone", key);
}

async function main(server = "http://localhost:8081", prefix = "demo/") {
  // `values` stays usable while a new state arrives in `incoming`. Once synced, they are one map.
  let values, incoming;
  for await (const [name, data] of events(server, prefix)) {
    if (name === "reset") {
      incoming = new Map();
    } else if (name === "synced") {
      console.log("synced with", incoming.size, "keys");
      values ??= incoming;
      for (const key of [...new Set([...values.keys(), ...incoming.keys()])].sort()) {
        if (!isDeepStrictEqual(values.get(key), incoming.get(key))) report(key, incoming);
      }
      values = incoming;
    } else {
      if (name === "put") incoming.set(data.key, data.value); // a string, or {base64: …} for binary data
      else incoming.delete(data.key); // delete, expire
      if (incoming === values) report(data.key, values);
    }
    if (values?.has(prefix + "end")) return;
  }
}

const isMain = existsSync(process.argv[1] ?? "") && realpathSync(process.argv[1]) === fileURLToPath(import.meta.url);
if (isMain) await main(...process.argv.slice(2));
