// Sessions whose logouts stick, for any framework.
//
// This file has the steps, and session-layout.mjs the keys. docs/internals/SESSIONS.md gives the reason for each step.

import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { Client, HAS_TOMBSTONE, SidecarError, checked } from "./client.mjs";
import {
  LONGEST_TTL_MS, Layout, hasLease, hashOf, keysToDelete, sessionIn, visitorIn, visitorValue, withoutData,
} from "./session-layout.mjs";

// Beside a dead pod, each login and save takes this long.
export const WRITE_WAIT_MS = 1000;
// Unchanged data is written again only once its expiry would move by this much, or by a tenth of the idle timeout.
const RENEWAL_STEP_MS = 60_000;
// A logout usually takes two deletions, and one more each time that another pod's write crosses it.
const MAX_DELETIONS = 8;
// The sidecar limits the length of a request that names several keys.
const KEYS_PER_DELETION = 200;

// In hexadecimal digits.
const RANDOM_DIGITS = 32;
const SIGNATURE_DIGITS = 8;

/** The session was logged out, or has expired, since it was loaded. */
export class SessionEnded extends Error {
  name = "SessionEnded";
  message = "the session was logged out, or has expired";
}

/**
 * Sessions whose ids somebody else makes and signs, and whose data somebody else turns into JSON.
 *
 * A `stored` session is what was loaded or saved last: its `id`, its `keys`, its `text`, and `expiresAt` on the monotonic clock.
 */
export class SessionKeys {
  #client;
  #layout;

  constructor(options) {
    const { client = new Client(), prefix = "sessions/", longest } = checked(options, ["client", "prefix", "longest"]);
    if (longest != null && !(typeof longest === "number" && longest > 0 && longest <= LONGEST_TTL_MS)) {
      throw new TypeError("longest must be a positive number of milliseconds, of up to 366 days");
    }

    this.#client = client;
    this.#layout = new Layout(prefix, longest);
  }

  /** Returns the stored session. Never pass an id that a client has had: that would undo its logout. */
  async create(newId, text, age, isVisitor) {
    const content = contentOf(text, age);
    if (age <= 0) return { id: newId };

    const keys = this.#layout.keysOf(hashOf(newId));
    if (isVisitor) await this.#writeVisitor(keys, content);
    else await this.#writeLogin(keys, content);

    return storedNow(newId, keys, content);
  }

  /** Returns the stored session, or null. */
  async load(id) {
    const keys = this.#layout.keysOf(hashOf(id));
    let found = await this.#read(keys);
    const visitor = visitorIn(found, keys);
    if (visitor) {
      // In a full map the visitor stays new.
      await this.#makeOrdinary(keys, visitor).catch(tolerate(507));
      found = await this.#read(keys);
    }

    const content = sessionIn(found, keys);
    return content && storedNow(id, keys, content);
  }

  /**
   * Updates the stored session, of which the caller may know only the `id`. Without `sendsCookie`, a save that has nothing to write does
   * not look whether the session has ended.
   */
  async save(stored, text, age, sendsCookie) {
    const content = contentOf(text, age);
    if (age <= 0) {
      await this.retire(stored.id);
      return;
    }

    const keys = stored.keys ?? this.#layout.keysOf(hashOf(stored.id));
    const wanted = storedNow(stored.id, keys, content);
    const isChanged = stored.text !== wanted.text;
    if (!isChanged && Math.abs(wanted.expiresAt - stored.expiresAt) < Math.min(RENEWAL_STEP_MS, age / 10)) {
      // The caller may send the cookie again, which would replace that of a login since.
      if (sendsCookie && !sessionIn(await this.#read(keys), keys)) throw new SessionEnded();
      return;
    }

    const isWritten = await this.#writeData(keys, content, isChanged).catch(tolerate(412));
    const found = await (isWritten ? this.#client.entriesOf(withoutData(keys)) : this.#read(keys));
    if (hasLease(found, keys) && (isWritten || found.has(keys.data))) {
      await this.#renewLeaseIfDue(keys, found.get(keys.lease), content.age);
    } else if (!visitorIn(found, keys)) {
      // The write may have beaten the deletion of the data by a logout on another pod.
      await this.#client.delete(keys.data, { ifMatch: "*" }).catch(tolerate(412));
      throw new SessionEnded();
    } else if (isChanged) {
      await this.#writeVisitor(keys, content, found.get(keys.visitor).etag).catch(tolerate(412));
    }
    Object.assign(stored, wanted);
  }

  /** `isSigned` says that the hash is that of an id of ours, and so may cost room even if this pod does not know it. */
  async logOut(hash, { isSigned, wait }) {
    const keys = this.#layout.keysOf(hash);
    const found = await this.#client.entriesOf(withoutData(keys));
    if (found.size > 0) {
      await this.#deleteUntilGone(keysToDelete(found, keys), wait);
    } else if (isSigned) {
      // A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
      await this.#client.put(keys.lease, "ended", { ttl: LONGEST_TTL_MS }).catch(tolerate(507));
      await this.#deleteUntilGone(Object.values(keys), wait);
    }
  }

  async retire(id) {
    const keys = this.#layout.keysOf(hashOf(id));
    const found = await this.#read(keys);
    return (await this.#client.deleteMany(found.keys())) > 0 && sessionIn(found, keys) !== null;
  }

  /** A Map of the wanted sessions' data, by hash. */
  async find(isWanted) {
    return this.#wantedIn(await this.#client.entries(this.#layout.prefix), isWanted);
  }

  async logOutAll(isWanted) {
    let count;
    try {
      await this.#catchUp("ready");
    } finally {
      // Beside a dead pod, the sessions still end on the pods that answer.
      count = await this.#logOutKnown(isWanted);
    }
    return count;
  }

  wasLoggedOut(id) {
    return this.#client[HAS_TOMBSTONE](this.#layout.keysOf(hashOf(id)).lease);
  }

  async #logOutKnown(isWanted) {
    const found = await this.#client.entries(this.#layout.prefix);
    const wanted = await this.#wantedIn(found, isWanted);

    const names = [...wanted.keys()].flatMap((hash) => keysToDelete(found, this.#layout.keysOf(hash)));
    for (let start = 0; start < names.length; start += KEYS_PER_DELETION) {
      await this.#deleteUntilGone(names.slice(start, start + KEYS_PER_DELETION));
    }
    return wanted.size;
  }

  async #wantedIn(found, isWanted) {
    const wanted = new Map();
    for (const [hash, content] of this.#layout.sessionsIn(found)) {
      const data = JSON.parse(content.text);
      // Without `await`, the promise of an async function would count as a yes for everybody.
      if (await isWanted(data)) wanted.set(hash, data);
    }
    return wanted;
  }

  async #writeLogin(keys, content) {
    await this.#client.put(keys.lease, "", { ttl: this.#layout.leaseTtl(content.age) }).catch(explainFullMap);

    // A pod that confirms the data also has the lease, since that is an earlier write of this pod.
    try {
      await this.#write(keys.data, content.text, content.age);
    } catch (error) {
      if (error.status) await this.#client.delete(keys.lease);
      throw error;
    }
  }

  /** Returns whether it has written. A mere renewal keeps what another request has saved. */
  async #writeData(keys, content, isChanged) {
    const wanted = isChanged ? { text: content.text, etag: "*" } : await this.#client.entry(keys.data);
    if (wanted) await this.#write(keys.data, wanted.text, content.age, wanted.etag);
    return wanted !== null;
  }

  #writeVisitor(keys, content, ifMatch) {
    return this.#write(keys.visitor, visitorValue(content), this.#layout.visitorTtl(content.age), ifMatch);
  }

  /** Several requests may do this at once, on several pods, while another one saves or logs out. */
  async #makeOrdinary(keys, visitor) {
    // The lease comes first. If only the data fitted into a full map, it would later hide what the visitor has saved since.
    const leaseTtl = this.#layout.leaseTtl(visitor.age);
    await this.#client.put(keys.lease, "", { ttl: leaseTtl });
    await this.#client.put(keys.data, visitor.text, { ttl: visitor.age, ifAbsent: true }).catch(tolerate(412));

    // This request must not save before all pods have the data, or one of them could copy the first data over that save.
    await this.#write(keys.lease, "", leaseTtl);

    // The key is emptied and not deleted, so its absence means that the session has ended. The writes above have then undone that.
    try {
      await this.#client.put(keys.visitor, "", { ttl: this.#layout.visitorTtl(visitor.age), ifMatch: "*" });
    } catch (error) {
      if (error.status !== 412) throw error;
      await this.#client.deleteMany([keys.lease, keys.data]);
    }
  }

  async #renewLeaseIfDue(keys, lease, age) {
    if (this.#layout.longest || (lease.ttl ?? 0) >= age) return;

    // A logout that any pod knows of arrives first, and fails the precondition. After a failure, a later save tries again.
    try {
      await this.#catchUp("all", WRITE_WAIT_MS);
      await this.#client.put(keys.lease, "", { ttl: this.#layout.leaseTtl(age), ifMatch: lease.etag });
    } catch (error) {
      tolerate(412, 504, 507)(error);
    }
  }

  /** A write on another pod can cross a deletion, and win. The next deletion fetches that write, and counts it. */
  async #deleteUntilGone(names, wait) {
    for (let attempt = 0; attempt < MAX_DELETIONS; attempt++) {
      if ((await this.#client.deleteMany(names, { replicas: "ready", wait })) === 0) return;
    }
    throw new SidecarError(504, `the session was still being written after ${MAX_DELETIONS} deletions, so repeat the logout`);
  }

  /** Returns once this pod has all that the others had, and they all that it has. Only deleting an absent key waits for both. */
  async #catchUp(replicas, wait) {
    await this.#client.delete(this.#layout.absentKey, { replicas, wait });
  }

  #read(keys) {
    return this.#client.entriesOf(Object.values(keys));
  }

  /** After a 504 the write is kept, and a pod that is out of reach is no reason to fail the request. */
  async #write(key, value, ttl, ifMatch) {
    await this.#client.put(key, value, { ttl, ifMatch, replicas: "ready", wait: WRITE_WAIT_MS }).catch(tolerate(504)).catch(explainFullMap);
  }
}

/** Sessions with signed ids. index.d.mts describes the methods. */
export class Sessions {
  #secrets;
  #keys;
  // By the session that the caller has.
  #stored = new WeakMap();

  constructor(secret, options) {
    this.#secrets = [secret].flat();
    if (this.#secrets.length === 0 || !this.#secrets.every((it) => it?.length > 0)) throw new TypeError("the secret is empty");
    this.#keys = new SessionKeys(options);
  }

  async create(data, age, options) {
    const { isVisitor } = checked(options, ["isVisitor"]);
    const id = signed(randomBytes(RANDOM_DIGITS / 2).toString("hex"), this.#secrets[0]);
    return this.#sessionOf(await this.#keys.create(id, JSON.stringify(data), age, isVisitor), data);
  }

  async load(id) {
    const stored = this.#isSigned(id) ? await this.#keys.load(id) : null;
    return stored && this.#sessionOf(stored, JSON.parse(stored.text));
  }

  async save(session, age) {
    if (this.#stored.get(session)?.id !== session.id) this.#stored.set(session, { id: session.id });
    await this.#keys.save(this.#stored.get(session), JSON.stringify(session.data), age, true);
  }

  async logOut(id) {
    if (id && typeof id === "string") await this.#keys.logOut(hashOf(id), { isSigned: this.#isSigned(id) });
  }

  retire(id) {
    return this.#keys.retire(id);
  }

  async find(isWanted) {
    return [...(await this.#keys.find(isWanted)).values()];
  }

  logOutAll(isWanted) {
    return this.#keys.logOutAll(isWanted);
  }

  #sessionOf(stored, data) {
    const session = { id: stored.id, data };
    this.#stored.set(session, stored);
    return session;
  }

  #isSigned(id) {
    if (typeof id !== "string" || !/^[0-9a-f]+$/.test(id) || id.length !== RANDOM_DIGITS + SIGNATURE_DIGITS) return false;

    const randomPart = id.slice(0, RANDOM_DIGITS);
    return this.#secrets.some((secret) => timingSafeEqual(Buffer.from(id), Buffer.from(signed(randomPart, secret))));
  }
}

function signed(randomPart, secret) {
  return randomPart + createHmac("sha256", secret).update(`session id ${randomPart}`).digest("hex").slice(0, SIGNATURE_DIGITS);
}

function contentOf(text, age) {
  if (!Number.isFinite(age)) throw new TypeError("the age of a session must be a number of milliseconds");
  return { text, age: Math.min(age, LONGEST_TTL_MS) };
}

function storedNow(id, keys, { text, age }) {
  return { id, keys, text, expiresAt: performance.now() + age };
}

/** For `catch`: lets any error pass but a response with one of these statuses. */
export function tolerate(...statuses) {
  return (error) => {
    if (!statuses.includes(error.status)) throw error;
  };
}

function explainFullMap(error) {
  if (error.status !== 507) throw error;
  throw new SidecarError(507, `there is no room for this session, so let sessions end sooner or enlarge the map: ${error.reason}`);
}
