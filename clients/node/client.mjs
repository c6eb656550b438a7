// The sidecar's HTTP API.
//
// `Client` reads and writes keys, and `Client.follow` returns a `LiveCopy` of a prefix. Times are in milliseconds.

import dns from "node:dns";
import http from "node:http";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { urlToHttpOptions } from "node:url";
import { inspect } from "node:util";

export const DEFAULT_ADDRESS = "http://localhost:4747";

const HEARTBEAT_MS = 5000;
// A sidecar that is silent for this long counts as dead, and a live copy that has read nothing for this long as stale.
const SILENCE_MS = 3 * HEARTBEAT_MS;
const RECONNECT_DELAY_MS = 500;
// The sidecar closes idle connections after 75 s, and a write must not race that.
const MAX_IDLE_MS = 30_000;
const MAX_IDLE_CONNECTIONS = 64;

const FORGOTTEN_DELETION =
  "the map has no room to remember the deletion of an absent key, which can return from a backup or a node that is off";
// Junk logouts must not flood the log with that.
const WARN_EVERY_MS = 60_000;

// Is sent in place of a token that no header can hold. The sidecar answers 401, which names the cause and ends a live copy's `wait`.
const MALFORMED_TOKEN = "a malformed token";

const UTF_8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

// Names a method of `Client` that only this package calls.
export const HAS_TOMBSTONE = Symbol("hasTombstone");

/** Any failure. `status` is that of the sidecar's response, or null if there was none. */
export class SidecarError extends Error {
  name = "SidecarError";

  constructor(status, reason, options) {
    super(status ? `${status} ${reason}` : reason, options);
    this.status = status;
    this.reason = reason;
  }
}

/** A value as a Buffer, and the ETag that names its version for `ifMatch`. */
export class Entry {
  constructor(value, etag) {
    this.value = value;
    this.etag = etag;
  }

  /** Throws unless the value is UTF-8. */
  get text() {
    return UTF_8.decode(this.value);
  }
}

export class Client {
  #transport;

  /**
   * The address is a URL, or the absolute path of a Unix socket: by default $GOSSIP_SIDECAR_URL, or else DEFAULT_ADDRESS. The token may
   * be the whole text of a token file, whose first token is then used.
   *
   * A call fails if the sidecar is silent for the option `timeout`, beyond the call's `wait`. That does not affect live copies.
   */
  constructor(address, token = null, options) {
    const { timeout = SILENCE_MS } = checked(options, ["timeout"]);
    if (!(Number.isFinite(timeout) && timeout > 0)) throw new TypeError("the timeout must be a positive number of milliseconds");

    this.#transport = new Transport(address ?? (process.env.GOSSIP_SIDECAR_URL || DEFAULT_ADDRESS), token, timeout);
  }

  /** The value as text, or null if the key is absent. The option `wait` gives the key that long to appear. */
  async get(key, options, collection) {
    const entry = await this.entry(key, options, collection);
    return entry?.text ?? null;
  }

  /** Like `get`, but with the value's bytes and ETag. */
  async entry(key, options, collection) {
    const { wait } = checked(options === false ? null : options, ["wait"], collection);
    const response = await this.#transport.requestOrAbsence("GET", pathOfKey(key), { wait });
    if (response.status === 404) return null;

    // The body may lie in Buffer's shared pool, and a caller may pass on the value's `buffer`.
    return new Entry(Buffer.from(new Uint8Array(response.body).buffer), response.headers.etag);
  }

  /** A Map of those keys that are present, with their values as text, and all from one instant. */
  async getMany(keys, options) {
    const entries = await this.entriesOf(keys, options);
    return new Map([...entries].map(([key, entry]) => [key, entry.text]));
  }

  /** Like `getMany`, but with each value's bytes and ETag, and the `ttl` that an expiring value has left. */
  async entriesOf(keys, options) {
    checked(options, []);
    const query = { k: keyTexts(keys), meta: true };
    if (query.k.length === 0) return new Map();

    const response = await this.#transport.requestOrAbsence("GET", "/map", { query, headers: { Accept: "application/json" } });
    const records = response.status === 404 ? [] : Object.entries(JSON.parse(response.body));
    return new Map(records.map(([key, record]) => [key, Object.assign(entryOf(record), { ttl: record.ttlMs })]));
  }

  /** A Map of all keys that begin with the prefix. */
  async entries(prefix, options, collection) {
    checked(options, [], collection);

    const entries = new Map();
    const query = { prefix: keyText(prefix) };
    for (;;) {
      const page = await this.#transport.request("GET", "/map", { query, headers: { Accept: "application/x-ndjson" } });
      for (const line of page.body.toString().split("\n").filter(Boolean)) {
        const record = JSON.parse(line);
        entries.set(record.key, entryOf(record));
        query.after = record.key;
      }

      if (page.headers["has-more"] !== "true") return entries;
    }
  }

  /**
   * Writes a string or bytes, and returns the key's new ETag.
   *
   * A precondition that fails throws 412. `replicas` is a number, "ready" or "all": if these pods have not confirmed the write
   * within `wait`, that throws 504, but the write is kept.
   */
  async put(key, value, options) {
    const { ttl, replicas, wait, ifMatch, ifAbsent } = checked(options || null, ["ttl", "replicas", "wait", "ifMatch", "ifAbsent"]);
    checkValue(value);

    const query = { ttl: duration(ttl), replicas };
    const headers = { "If-Match": ifMatch, "If-None-Match": ifAbsent ? "*" : null };
    const response = await this.#transport.request("PUT", pathOfKey(key), { query, headers, body: value, wait });
    return response.headers.etag;
  }

  /** Writes all of up to 1000 keys of an object or a Map, or none. Other pods may receive them one by one. */
  async putMany(values, options) {
    const { ttl, replicas, wait } = checked(options || null, ["ttl", "replicas", "wait"]);
    const members = pairsOf(values).map(([key, value]) => [keyText(key), jsonOfValue(value)]);
    if (members.length === 0) return;

    const query = { ttl: duration(ttl), replicas };
    const body = JSON.stringify(Object.fromEntries(members));
    await this.#transport.request("POST", "/map", { query, headers: { "Content-Type": "application/json" }, body, wait });
  }

  /** Returns whether the key was there. The options are those of `put`, but after a 504 the key may be left: call again. */
  async delete(key, options, collection) {
    // A `ttl` does no harm here, and lets `put` and `delete` share one object of options.
    const { replicas, wait, ifMatch } = checked(options || null, ["ttl", "replicas", "wait", "ifMatch"], collection);
    return (await this.#delete(pathOfKey(key), { query: { replicas }, headers: { "If-Match": ifMatch }, wait })) > 0;
  }

  /** Like `delete`, but returns how many of the keys were there. */
  async deleteMany(keys, options) {
    const { replicas, wait } = checked(options || null, ["ttl", "replicas", "wait"]);
    const k = keyTexts(keys);
    return k.length === 0 ? 0 : this.#delete("/map", { query: { k, replicas }, wait });
  }

  /** Deletes the keys under the prefix that this pod has, and returns their number. An empty prefix is refused. */
  async deletePrefix(prefix, options) {
    const { replicas, wait } = checked(options || null, ["ttl", "replicas", "wait"]);
    return this.#delete("/map", { query: { prefix: keyText(prefix), replicas }, wait });
  }

  async #delete(path, request) {
    const response = await this.#transport.requestOrAbsence("DELETE", path, request);
    if (response.headers.remembered === "false") warnOfForgottenDeletion();
    return response.status === 404 ? 0 : Number(response.headers.deleted ?? 1);
  }

  [HAS_TOMBSTONE](key) {
    return this.#transport.hasTombstone(key);
  }

  /**
   * Starts a live copy of the keys that begin with the prefix. The callbacks may be async, and run one at a time.
   *
   * `onChange(key, entry)` gets each key of the first copy, and then each key that is written or gone (null), also if that
   * happened while the sidecar was away. `onError(error)` gets the reason why the copy is not current, and whatever `onChange`
   * throws. Without it, these are warnings of the process.
   */
  follow(prefix, onChange, onError) {
    for (const callback of [onChange, onError].filter(Boolean)) {
      if (typeof callback !== "function") throw new TypeError(`a callback must be a function, but is ${inspect(callback)}`);
    }

    const transport = this.#transport.withTimeout(SILENCE_MS);
    return new LiveCopy(transport, keyText(prefix), onChange ?? (() => {}), onError ?? ((error) => process.emitWarning(error)));
  }
}

/** How far a live copy can be trusted. */
export const Status = Object.freeze({
  LOADING: "loading", // The first copy has not arrived.
  CURRENT: "current",
  STALE: "stale", // The sidecar is away, a callback hangs, or the copy is closed. The last values are kept.
  KEYS_MISSING: "keys_missing", // The sidecar has started without the map. Keys that it lacks keep their last values.
});

/** Why the sidecar may lack keys. */
const Doubt = Object.freeze({
  KEYS_MISSING: "keys_missing", // It reports this problem.
  UNCONFIRMED: "unconfirmed", // It only does not claim to have the map, like any sidecar that runs without a Service.
});

/** The keys under a prefix, in memory. It follows the sidecar's feed, and keeps the process alive until `close` is called. */
export class LiveCopy {
  #transport;
  #prefix;
  #onChange;
  #onError;
  #closer = new AbortController();
  #closed = this.#closer.signal;
  #endWait;
  #waitIsOver = new Promise((resolve) => (this.#endWait = resolve));

  #status = Status.LOADING;
  #lastReadAt = performance.now();
  #failure = null;
  #entries = null;

  // A new copy while it is arriving. It begins with all old keys as gone.
  #incoming = null;
  // The written keys of the old copy that the sidecar has not mentioned. They stay as they are while it may lack keys.
  #kept = new Set();
  #defaultEtags = new Set();
  #doubt = null;
  // The ids of the feed's sidecar, and of the sidecar from which the whole copy has come. An id changes at each start.
  #sidecarId = "";
  #sourceId = null;

  constructor(transport, prefix, onChange, onError) {
    this.#transport = transport;
    this.#prefix = prefix;
    this.#onChange = onChange;
    this.#onError = onError;
    this.#run();
  }

  get status() {
    const isStuck = this.#entries && performance.now() - this.#lastReadAt > SILENCE_MS;
    return this.#closed.aborted || isStuck ? Status.STALE : this.#status;
  }

  /** Waits until the first copy has arrived and `onChange` has seen it. Throws at once if the sidecar refuses the token. */
  async wait(timeout) {
    const timeouts = timeout == null ? [] : [sleep(timeout, null, { ref: false })];
    await Promise.race([this.#waitIsOver, ...timeouts]);
    this.#loadedEntries();
  }

  /** The value as text, or null if the key is absent. Like `entry` and `entries`, it throws until the first copy is there. */
  get(key, options, collection) {
    return this.entry(key, options, collection)?.text ?? null;
  }

  entry(key, options, collection) {
    checked(options, [], collection);
    const text = keyText(key);
    if (!text.startsWith(this.#prefix)) throw new RangeError(`the key "${text}" does not begin with the copy's prefix "${this.#prefix}"`);

    return this.#loadedEntries().get(text) ?? null;
  }

  entries(options) {
    checked(options, []);
    return new Map(this.#loadedEntries());
  }

  /** Ends the callbacks and the connection. */
  close() {
    this.#closer.abort();
    this.#endWait();
  }

  #loadedEntries() {
    if (this.#entries) return this.#entries;
    throw this.#failure ?? new SidecarError(null, `the first copy of ${this.#prefix} has not arrived`);
  }

  async #run() {
    while (!this.#closed.aborted) {
      await this.#readFeed().catch((failure) => this.#noteFailure(failure));
      await sleep(RECONNECT_DELAY_MS, null, { signal: this.#closed }).catch(() => {});
    }
  }

  /** Each connection begins with all keys. Returns once a sidecar that lacked keys has the map, to get them all again. */
  async #readFeed() {
    // Only a sidecar that is ready knows whether it lacks keys. A starting one would accept the feed, and keep silent.
    await this.#read("/readyz");
    this.#doubt = await this.#askForDoubt();
    let askedAt = performance.now();

    for await (const [name, record] of this.#transport.events(this.#prefix, this.#closed)) {
      if (this.#closed.aborted) return;
      this.#lastReadAt = performance.now();

      if (name === "id") this.#sidecarId = record.split("-")[0];
      else if (name === "reset") this.#beginCopy();
      else if (name === "synced") await this.#finishCopy();
      else if (["put", "delete", "expire"].includes(name)) await this.#take(record);

      if (this.#isKeeping() && performance.now() - askedAt >= HEARTBEAT_MS) {
        this.#doubt = await this.#askForDoubt();
        if (!this.#doubt) return;
        askedAt = performance.now();
      }

      if (this.#status === Status.KEYS_MISSING && !this.#isKeeping()) this.#status = Status.CURRENT;
    }
  }

  #isKeeping() {
    return this.#doubt === Doubt.KEYS_MISSING || (this.#doubt === Doubt.UNCONFIRMED && this.#kept.size > 0);
  }

  async #askForDoubt() {
    const response = await this.#read("/problems");
    const problems = JSON.parse(response.body).problems.map((problem) => problem.name);
    if (problems.includes("keys_missing")) return Doubt.KEYS_MISSING;
    if (response.headers["has-map"] === "false") return Doubt.UNCONFIRMED;
    if (!this.#isKeeping()) return null;

    // Both signs also end after an hour, although the sidecar may still be cut off.
    const { peers } = JSON.parse((await this.#read("/peers")).body);
    const reachesAPeer = peers.some((peer) => peer.state && peer.failures === 0);
    const isAlone = peers.length === 0 && !problems.includes("dns_failing") && !problems.includes("not_listed");
    return reachesAPeer || isAlone ? null : this.#doubt;
  }

  #read(path) {
    return this.#transport.request("GET", path, { headers: { Accept: "application/json" }, signal: this.#closed });
  }

  #beginCopy() {
    const entries = [...(this.#entries ?? [])];
    this.#incoming = new Map(entries.map(([key]) => [key, null]));
    this.#kept = new Set(entries.filter(([, entry]) => !this.#defaultEtags.has(entry.etag)).map(([key]) => key));
    this.#markStale();
  }

  async #take(record) {
    const entry = "value" in record ? entryOf(record) : null;

    // Only writes and deletions have a time. A default does not prove that the kept value is gone.
    if ("modifiedMs" in record) this.#kept.delete(record.key);
    else if (entry) this.#defaultEtags.add(entry.etag);

    if (this.#incoming) this.#incoming.set(record.key, entry);
    else if (!this.#kept.has(record.key)) await this.#apply([[record.key, entry]]);
  }

  async #finishCopy() {
    const isBelieved = !this.#doubt || this.#sidecarId === this.#sourceId;
    // A new feed does not mention the keys that were deleted or have expired before it began.
    for (const key of this.#kept) {
      if (isBelieved || (await this.#transport.hasTombstone(key, this.#closed))) this.#kept.delete(key);
    }
    this.#sourceId = this.#sidecarId && this.#kept.size === 0 ? this.#sidecarId : null;

    await this.#apply([...this.#incoming].filter(([key]) => !this.#kept.has(key)));
    this.#incoming = null;

    this.#failure = null;
    this.#status = this.#isKeeping() ? Status.KEYS_MISSING : Status.CURRENT;
    if (this.#isKeeping()) await this.#report(new SidecarError(null, "the sidecar has started without the map, so keys may be missing"));
    this.#endWait();
  }

  /** Readers see all updates at once, and before the first callback. */
  async #apply(updates) {
    this.#entries ??= new Map();
    const changes = updates.filter(([key, entry]) => entry?.etag !== this.#entries.get(key)?.etag);
    for (const [key, entry] of changes) {
      if (entry) this.#entries.set(key, entry);
      else this.#entries.delete(key);
    }

    for (const [key, entry] of changes) {
      if (this.#closed.aborted) return;
      try {
        await this.#onChange(key, entry);
      } catch (error) {
        await this.#report(error);
      }
    }
  }

  /** An outage is reported when it begins or its cause changes, and not at each attempt. */
  async #noteFailure(failure) {
    const isNews = !this.#failure || this.#failure.status !== failure.status;
    this.#failure = failure;
    this.#markStale();
    if (isNews) await this.#report(failure);
    if (failure.status && failure.status < 500) this.#endWait();
  }

  #markStale() {
    if (this.#entries) this.#status = Status.STALE;
  }

  async #report(error) {
    try {
      if (!this.#closed.aborted) await this.#onError(error);
    } catch {
      // There is nobody left to tell, and the copy must go on.
    }
  }
}

// All clients share their idle connections, which do not keep the process alive. The global agent may lead to a proxy.
const agent = new http.Agent({
  keepAlive: true,
  timeout: MAX_IDLE_MS,
  maxFreeSockets: MAX_IDLE_CONNECTIONS,

  // Node 18 would try only the first address of localhost, often ::1. It can try both since 18.13, and before that gets IPv4 first.
  autoSelectFamily: true,
  lookup: (host, options, callback) => dns.lookup(host, { ...options, verbatim: false }, callback),
});

/** HTTP to one sidecar. It uses node:http, since fetch cannot reach a Unix socket, and would resolve a key such as "..". */
class Transport {
  #address;
  // The address, as options of a request.
  #destination;
  #token;
  #timeout;
  // What precedes each path. If the address has a path, this is null until the first request has found the API.
  #basePath;

  constructor(address, token, timeout) {
    if (!/^(http:\/\/|\/)/.test(address)) {
      throw new TypeError(`the address must be a URL such as ${DEFAULT_ADDRESS}, or the absolute path of a Unix socket`);
    }
    if (token && typeof token !== "string") throw new TypeError("the token must be a string; the options come after it");

    this.#address = address;
    this.#destination = destinationOf(address);
    this.#token = firstToken(token || "");
    this.#timeout = timeout;
    this.#basePath = pathOfAddress(address) ? null : "";
  }

  withTimeout(timeout) {
    return new Transport(this.#address, this.#token, timeout);
  }

  async requestOrAbsence(method, path, options) {
    const response = await this.request(method, path, { ...options, mayBeAbsent: true });

    // A wrong path gives 404 too, and so may any other server.
    const isForeign = response.status === 404 && !response.body.toString().startsWith("none of these keys is present");
    if (isForeign) await this.#findApi([this.#basePath]);
    return response;
  }

  async hasTombstone(key, signal) {
    const response = await this.request("GET", "/map", { query: { k: key }, mayBeAbsent: true, signal });
    return response.headers.tombstone === "true";
  }

  async request(method, path, options) {
    return this.#exchange(method, await this.#fullPath(path), options);
  }

  /** Yields the name and data of each event, id and heartbeat of a feed. Throws when the feed ends. */
  async *events(prefix, signal) {
    const path = await this.#fullPath("/map");
    const query = { prefix, heartbeat: duration(HEARTBEAT_MS) };
    try {
      const response = await this.#open("GET", path, { query, headers: { Accept: "text/event-stream" }, signal });
      let name = "";
      for await (const line of linesOf(response)) {
        if (line.startsWith("event: ")) name = line.slice("event: ".length);
        else if (line.startsWith("data: ")) yield [name, JSON.parse(line.slice("data: ".length))];
        else if (line.startsWith("id: ")) yield ["id", line.slice("id: ".length)];
        else yield ["heartbeat", null];
      }
    } catch (error) {
      throw this.#explain(error);
    }
    throw new SidecarError(null, "the sidecar has ended the feed");
  }

  /** A path in the address may lead through a proxy. One that leads nowhere, such as /v1, is ignored. */
  async #fullPath(path) {
    this.#basePath ??= await this.#findApi([pathOfAddress(this.#address), ""]);
    return this.#basePath + path;
  }

  /** Only the sidecar's API answers a request without a key with 422. */
  async #findApi(basePaths) {
    for (const basePath of basePaths) {
      try {
        await this.#exchange("GET", `${basePath}/map/`, { mayBeAbsent: true });
      } catch (error) {
        if (error.status === 422) return basePath;
        throw error;
      }
    }
    throw new SidecarError(null, `${this.#address} is not the address of a sidecar, such as ${DEFAULT_ADDRESS}`);
  }

  async #exchange(method, path, options) {
    try {
      const response = await this.#open(method, path, options);
      return { status: response.statusCode, headers: response.headers, body: await bodyOf(response) };
    } catch (error) {
      throw this.#explain(error);
    }
  }

  async #open(method, path, { query, headers, body, wait, mayBeAbsent, signal }) {
    // A write is never repeated, so it must not get a connection that was closed while the program was busy. Between two turns,
    // the event loop looks at all connections.
    if (method !== "GET") await nextTurn().then(nextTurn);

    const response = await send(body, {
      method,
      path: `${path}?${queryText({ ...query, wait: duration(wait) })}`,
      headers: withoutNull({ ...headers, Authorization: this.#token ? `Bearer ${this.#token}` : null }),
      timeout: (wait ?? 0) + this.#timeout,
      agent,
      signal,
      ...this.#destination,
    });
    if (response.statusCode < 300 || (mayBeAbsent && response.statusCode === 404)) return response;

    const reason = await bodyOf(response);
    throw new SidecarError(response.statusCode, reason.toString().trim());
  }

  #explain(error) {
    if (error instanceof SidecarError) return error;
    return new SidecarError(null, `no answer from the sidecar at ${this.#address}: ${error.message || error.code}`, { cause: error });
  }
}

/** Resolves to the response, once its head is there. A later error surfaces while the response is read. */
function send(body, options) {
  return new Promise((resolve, reject) => {
    let isPending = true;
    const request = http.request(options, (response) => {
      isPending = false;
      resolve(response);
    });
    request.on("timeout", () => request.destroy(new Error(`timed out after ${options.timeout} ms`)));

    request.on("error", (error) => {
      // The sidecar may have closed a kept connection at this very moment. But a write may also have arrived.
      const wasClosed = isPending && request.reusedSocket && ["ECONNRESET", "EPIPE"].includes(error.code);
      isPending = false;
      if (wasClosed && options.method === "GET") resolve(send(body, options));
      else reject(error);
    });
    request.end(body);
  });
}

/** `buffer` of node:stream/consumers goes through a Blob, which costs as much as the rest of the request. */
function bodyOf(response) {
  return new Promise((resolve, reject) => {
    const chunks = [];
    response.on("data", (chunk) => chunks.push(chunk));
    response.on("end", () => resolve(Buffer.concat(chunks)));
    response.on("error", reject);
  });
}

async function* linesOf(stream) {
  let unfinished = "";
  for await (const chunk of stream.setEncoding("utf8")) {
    // Only the chunk is split, or a long line would be searched again for each of its chunks.
    const lines = chunk.split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop();
    yield* lines;
  }
}

function destinationOf(address) {
  if (address.startsWith("/")) return { socketPath: address };

  const { hostname, port, auth } = urlToHttpOptions(new URL(address));
  return { hostname, port, auth };
}

function pathOfAddress(address) {
  return address.startsWith("/") ? "" : new URL(address).pathname.replace(/\/+$/, "");
}

/** Reads the text of a token file as the sidecar does: one token on each line, among blank lines and comments. */
function firstToken(text) {
  // trim() removes a byte order mark too.
  const lines = text.split(/[\r\n]/).map((line) => line.trim());
  const token = lines.find((line) => line && !line.startsWith("#")) ?? "";
  return /^[ -~]*$/.test(token) ? token : MALFORMED_TOKEN;
}

/** JavaScript itself would drop a misspelt option, or an argument too many, without a word. */
export function checked(options, names, collection) {
  // `keys.map(get)` and `keys.forEach(get)` pass an index in place of the options, and then the collection.
  if (Array.isArray(collection) || collection instanceof Set || collection instanceof Map) return {};

  const expected = names.length > 0 ? `an object with the options ${names.join(", ")}` : "no options";
  if (options != null && typeof options !== "object") throw new TypeError(`this call takes ${expected}, but got ${inspect(options)}`);

  const unknown = Object.keys(withoutNull(options ?? {})).find((name) => !names.includes(name));
  if (unknown) throw new TypeError(`this call takes ${expected}, but got the option ${unknown}`);
  return options ?? {};
}

function keyText(key) {
  if (typeof key === "string" || typeof key === "bigint" || Number.isFinite(key) || Buffer.isBuffer(key)) return String(key);

  // A URL or a database's id has a text of its own. A plain object, a promise or a list of keys does not.
  const isList = Array.isArray(key) || ArrayBuffer.isView(key);
  if (typeof key === "object" && key?.toString && !isList && !String(key).startsWith("[object ")) return String(key);

  throw new TypeError(`a key or a prefix must be text or a number, but is ${inspect(key)}`);
}

function keyTexts(keys) {
  const isList = typeof keys === "object" && keys?.[Symbol.iterator] && !ArrayBuffer.isView(keys);
  if (!isList) throw new TypeError(`this call takes a list of keys, but got ${inspect(keys)}`);
  return Array.from(keys, keyText);
}

function pathOfKey(key) {
  return `/map/${encodeURIComponent(keyText(key))}`;
}

/** A list repeats its parameter. */
function queryText(query) {
  const parameters = new URLSearchParams();
  for (const [name, values] of Object.entries(query)) {
    for (const value of Array.isArray(values) ? values : [values]) {
      if (value != null) parameters.append(name, value);
    }
  }
  return String(parameters);
}

function pairsOf(values) {
  if (values instanceof Map) return [...values];
  if (Object.prototype.toString.call(values) === "[object Object]") return Object.entries(values);
  throw new TypeError(`this call takes an object or a Map, but got ${inspect(values)}`);
}

function checkValue(value) {
  if (typeof value !== "string" && !(value instanceof Uint8Array)) throw new TypeError("the value must be a string or bytes");
}

function jsonOfValue(value) {
  checkValue(value);
  return typeof value === "string" ? value : { base64: Buffer.from(value).toString("base64") };
}

let nextWarningAt = 0;

function warnOfForgottenDeletion() {
  if (performance.now() < nextWarningAt) return;

  nextWarningAt = performance.now() + WARN_EVERY_MS;
  process.emitWarning(FORGOTTEN_DELETION);
}

function duration(ms) {
  return ms == null ? null : `${Math.ceil(ms)}ms`;
}

function withoutNull(fields) {
  const present = {};
  for (const [name, value] of Object.entries(fields)) {
    if (value != null) present[name] = value;
  }
  return present;
}

function entryOf({ value, version }) {
  return new Entry(typeof value === "string" ? Buffer.from(value) : Buffer.from(value.base64, "base64"), `"${version}"`);
}
