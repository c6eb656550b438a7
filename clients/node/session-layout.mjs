// How a session lies in the map: its keys, their values, and how long each lasts. Times are in milliseconds.
//
//     sessions/HASH      the lease, which is empty. A logout deletes it, and a save that may not know of that leaves it alone.
//     sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its ttl.
//     sessions/new/HASH  a new visitor's idle timeout in seconds, a space, and the data. It is empty once the cookie has returned.
//
// An ordinary session exists while the first two keys do. A new visitor has only the third.
//
// A session's content is its data as `text`, and its `age`: how long it lasts from now without a save.

import { createHash } from "node:crypto";

export const DAY_MS = 86_400_000;
export const LONGEST_TTL_MS = 366 * DAY_MS;
const VISITOR_TTL_MS = 30 * 60_000;
// A lease lasts for this many idle timeouts, and is renewed once it has less than one left.
const LEASE_IDLE_TIMEOUTS = 1.25;

// In characters of base64, for 132 bits.
const HASH_LENGTH = 22;

export class Layout {
  constructor(prefix, longest) {
    this.prefix = prefix;
    this.longest = longest;
    // Nobody writes this key.
    this.absentKey = `${prefix}catch-up`;
  }

  keysOf(hash) {
    return { lease: this.prefix + hash, data: `${this.prefix}${hash}/d`, visitor: `${this.prefix}new/${hash}` };
  }

  /** A Map of their contents, by hash. */
  sessionsIn(found) {
    // Each session has a key that ends with its hash. The end of any other key leads to no session.
    const candidates = [...found.keys()].map((key) => key.slice(-HASH_LENGTH));
    return new Map(candidates.map((hash) => [hash, sessionIn(found, this.keysOf(hash))]).filter(([, content]) => content));
  }

  leaseTtl(age) {
    // No lease is renewed beside a dead node, so even that of a short session lasts a day.
    return this.longest ?? Math.min(Math.max(LEASE_IDLE_TIMEOUTS * age, DAY_MS), LONGEST_TTL_MS);
  }

  visitorTtl(age) {
    return Math.min(age, this.leaseTtl(age), VISITOR_TTL_MS);
  }
}

/** Keys have this in place of the id, since the status page and the logs show them. */
export function hashOf(id) {
  return createHash("sha256").update(id).digest("base64url").slice(0, HASH_LENGTH);
}

/** These keys show whether a session was logged out. The data may be large. */
export function withoutData(keys) {
  return [keys.lease, keys.visitor];
}

export function sessionIn(found, keys) {
  const data = found.get(keys.data);
  return hasLease(found, keys) && data ? { text: data.text, age: data.ttl ?? 0 } : visitorIn(found, keys);
}

export function hasLease(found, keys) {
  return found.get(keys.lease)?.value.length === 0;
}

export function visitorIn(found, keys) {
  const value = found.get(keys.visitor)?.text;
  if (!value) return null;

  const space = value.indexOf(" ");
  return { text: value.slice(space + 1), age: Number(value.slice(0, space)) * 1000 };
}

/** Most sessions have no third key, and the deletion of an absent key takes room. */
export function keysToDelete(found, keys) {
  return found.has(keys.visitor) ? Object.values(keys) : [keys.lease, keys.data];
}

export function visitorValue({ text, age }) {
  return `${Math.ceil(age / 1000)} ${text}`;
}
