// Times are in milliseconds.

export const DEFAULT_ADDRESS: string;

/** Any failure. `status` is that of the sidecar's response, or null if there was none. */
export class SidecarError extends Error {
  constructor(status: number | null, reason: string, options?: { cause?: unknown });
  status: number | null;
  reason: string;
}

export class Entry {
  constructor(value: Buffer, etag: string);
  value: Buffer;
  /** Names the value's version for `ifMatch`. */
  etag: string;
  /** The time that an expiring value has left. Only `Client.entriesOf` sets it. */
  ttl?: number;
  /** Throws unless the value is UTF-8. */
  readonly text: string;
}

export type Key = string | number | bigint | Buffer;
export type Value = string | Uint8Array;

export interface Confirmation {
  /** If these pods have not confirmed a write within `wait`, it throws 504, but is kept. */
  replicas?: number | "ready" | "all";
  wait?: number;
}

export class Client {
  /**
   * The address is a URL, or the absolute path of a Unix socket: by default $GOSSIP_SIDECAR_URL, or else DEFAULT_ADDRESS.
   * The token may be the whole text of a token file.
   */
  constructor(address?: string | null, token?: string | null, options?: { timeout?: number });

  /** `wait` gives the key that long to appear. */
  get(key: Key, options?: { wait?: number }): Promise<string | null>;
  entry(key: Key, options?: { wait?: number }): Promise<Entry | null>;
  /** Those keys that are present, all from one instant. */
  getMany(keys: Iterable<Key>): Promise<Map<string, string>>;
  entriesOf(keys: Iterable<Key>): Promise<Map<string, Entry>>;
  entries(prefix: Key): Promise<Map<string, Entry>>;

  /** Returns the new ETag. A precondition that fails throws 412. */
  put(key: Key, value: Value, options?: Confirmation & { ttl?: number; ifMatch?: string | null; ifAbsent?: boolean }): Promise<string>;
  /** Writes all of up to 1000 keys, or none. */
  putMany(values: Record<string, Value> | Map<Key, Value>, options?: Confirmation & { ttl?: number }): Promise<void>;

  /** Returns whether the key was there. After a 504 it may be left: call again. */
  delete(key: Key, options?: Confirmation & { ifMatch?: string | null }): Promise<boolean>;
  /** These two return how many keys were there. */
  deleteMany(keys: Iterable<Key>, options?: Confirmation): Promise<number>;
  deletePrefix(prefix: Key, options?: Confirmation): Promise<number>;

  /** `onChange` gets each key of the first copy, and then each key that is written or gone (null). */
  follow(prefix: Key, onChange?: (key: string, entry: Entry | null) => unknown, onError?: (error: Error) => unknown): LiveCopy;
}

export const Status: Readonly<{ LOADING: "loading"; CURRENT: "current"; STALE: "stale"; KEYS_MISSING: "keys_missing" }>;
export type Status = (typeof Status)[keyof typeof Status];

/** The keys under a prefix, in memory. Reads throw until the first copy has arrived. */
export class LiveCopy {
  private constructor();
  readonly status: Status;
  wait(timeout?: number): Promise<void>;
  get(key: Key): string | null;
  entry(key: Key): Entry | null;
  entries(): Map<string, Entry>;
  close(): void;
}

export interface SessionOptions {
  client?: Client;
  /** "sessions/" by default. */
  prefix?: string;
  /** The absolute timeout: how long a session lasts with any number of saves. By default there is none. */
  longest?: number;
}

export interface Session<Data> {
  /** The cookie's value. */
  readonly id: string;
  data: Data;
}

/** The session was logged out, or has expired, since it was loaded. */
export class SessionEnded extends Error {}

/** Sessions whose logouts stick. A session's `age` is its idle timeout: how long it lasts without a save. */
export class Sessions<Data = any> {
  /** The secret signs the ids. Of a list, the first one signs, and all are accepted. */
  constructor(secret: Value | Value[], options?: SessionOptions);

  /**
   * Logs in.
   * `isVisitor` is for somebody who is not logged in, and may be a crawler. That session ends unless it is loaded within 30 minutes.
   */
  create(data: Data, age: number, options?: { isVisitor?: boolean }): Promise<Session<Data>>;
  /** Returns null if the id is unknown, logged out or expired. A new visitor's session becomes an ordinary one. */
  load(id: string | null | undefined): Promise<Session<Data> | null>;
  /** Writes the session's data if it has changed, and restarts its idle timeout. Throws SessionEnded if the session is gone. */
  save(session: Session<Data>, age: number): Promise<void>;
  /** Returns once no ready pod accepts the id, also if this pod does not know it. If it throws, keep the cookie, and repeat it. */
  logOut(id: string | null | undefined): Promise<void>;
  /** Ends a loaded session without waiting for other pods, as when a login replaces it. Returns whether it was still there. */
  retire(id: string): Promise<boolean>;
  /** The data of each wanted session that this pod has. It reads all sessions under the prefix, of any application. */
  find(isWanted: (data: Data) => unknown): Promise<Data[]>;
  /** Logs out each wanted session that any ready pod has, and returns their number. If it throws, repeat it. */
  logOutAll(isWanted: (data: Data) => unknown): Promise<number>;
}
