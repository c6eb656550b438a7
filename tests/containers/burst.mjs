// Sends COUNT requests at once, each on a connection of its own, and prints those that fail.
// Usage: node burst.mjs COUNT METHOD URL BYTES [SOCKET]    BYTES is the length of the value.
import http from "node:http";

const [count, method, url, bytes, socketPath] = process.argv.slice(2);
const body = method === "PUT" ? "v".repeat(bytes) : undefined;

async function overTcp() {
  const response = await fetch(url, { method, body });
  return [response.status, (await response.text()).length];
}

function overSocket() {
  return new Promise((resolve, reject) => {
    const request = http.request(url, { method, socketPath }, (response) => {
      let length = 0;
      response.on("data", (chunk) => (length += chunk.length));
      response.on("end", () => resolve([response.statusCode, length])).on("error", reject);
    });
    request.on("error", reject).end(body);
  });
}

async function ask() {
  const [status, length] = await (socketPath ? overSocket() : overTcp());
  if (status >= 300 || length !== (body ? 0 : Number(bytes))) throw new Error(`${status}, ${length} bytes`);
}

const results = await Promise.allSettled(Array.from({ length: count }, ask));
for (const { reason } of results) if (reason) console.log(String(reason.cause ?? reason));
process.exit();
