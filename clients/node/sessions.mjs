// Sessions whose logouts stick, for any framework. docs/internals/SESSIONS.md gives the reason for each step.
//
// A session is two keys, and exists while both do:
//
//     sessions/HASH      the marker, which is empty. Only the login writes it, so no later save can beat its deletion.
//     sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its ttl.

import { createHash, createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { Client, HAS_TOMBSTONE, SidecarError, checked } from "./client.mjs";

export const DAY_MS = 86_400_000;
const LONGEST_TTL_MS = 366 * DAY_MS;
// Beside a dead pod, each login and save takes this long.
export const WRITE_WAIT_MS = 1000;
// Unchanged data is written again only once its expiry would move by this much, or by a tenth of its age.
const RENEWAL_STEP_MS = 60_000;

// In hexadecimal digits.
const RANDOM_DIGITS = 32;
const SIGNATURE_DIGITS = 8;
// In characters of base64, for 132 bits.
const HASH_LENGTH = 22;

/** The session was logged out, or has expired, since it was loaded. */
export class SessionEnded extends Error {
  name = "SessionEnded";
  message = "the session was logged out, or has expired";
}

/** Sessions whose ids somebody else makes and signs. A session is an object with an `id` and its `data`. */
export class SessionKeys {
  #client;
  #prefix;
  #longest;
  // For each session, what was loaded or saved last: its text, and its expiry on the monotonic clock.
  #stored = new WeakMap();

  constructor(options) {
    const { client = new Client(), prefix = "sessions/", longest } = checked(options, ["client", "prefix", "longest"]);
    if (longest != null && !(typeof longest === "number" && longest > 0 && longest <= LONGEST_TTL_MS)) {
      throw new TypeError("longest must be a positive number of milliseconds, of up to 366 days");
    }

    this.#client = client;
    this.#prefix = prefix;
    this.#longest = longest;
  }

  /** Never pass an id that a client has had: that would undo its logout. */
  async create(data, age, newId) {
    const session = { id: newId, data };
    const text = JSON.stringify(data);
    if (checkedAge(age) <= 0) return session;

    const [marker] = this.#keys(newId);
    const life = this.#longest ?? Math.max(2 * age, DAY_MS);
    await this.#client.put(marker, "", { ttl: Math.min(life, LONGEST_TTL_MS) }).catch(explainFullMap);

    // A pod that confirms the data also has the marker, since that is an earlier write of this pod.
    try {
      await this.#writeData(newId, text, age);
    } catch (error) {
      if (error.status) await this.#client.delete(marker);
      throw error;
    }

    this.#stored.set(session, { text, expiresAt: performance.now() + age });
    return session;
  }

  async load(id) {
    const entry = await this.#dataEntry(id);
    if (!entry) return null;

    const text = entry.text;
    const session = { id, data: JSON.parse(text) };
    this.#stored.set(session, { text, expiresAt: performance.now() + entry.ttl });
    return session;
  }

  async save(session, age) {
    if (checkedAge(age) <= 0) {
      await this.retire(session.id);
      return;
    }

    const wanted = { text: JSON.stringify(session.data), expiresAt: performance.now() + age };
    const stored = this.#stored.get(session);
    if (stored?.text !== wanted.text) {
      await this.#writeData(session.id, wanted.text, age, "*").catch(bear(412));
    } else if (Math.abs(wanted.expiresAt - stored.expiresAt) < Math.min(RENEWAL_STEP_MS, age / 10)) {
      return;
    } else {
      // A mere renewal keeps what another request has saved.
      const present = await this.#dataEntry(session.id);
      if (present) await this.#writeData(session.id, present.text, age, present.etag).catch(bear(412));
    }

    // The write may have beaten the deletion of the data by a logout on another pod.
    if (await this.#dataEntry(session.id)) {
      this.#stored.set(session, wanted);
      return;
    }
    const [, dataKey] = this.#keys(session.id);
    await this.#client.delete(dataKey, { ifMatch: "*" }).catch(bear(412));
    throw new SessionEnded();
  }

  /** `isSigned` says that the id is one of ours, and so may cost room even if this pod does not know it. */
  async logOut(id, { isSigned, wait }) {
    const [marker, dataKey] = this.#keys(id);
    if (!(await this.#client.entry(marker))) {
      if (!isSigned) return;

      // A pod that is cut off may have the session, and a busy map forgets the deletion of an absent key.
      await this.#client.put(marker, "ended", { ttl: LONGEST_TTL_MS }).catch(bear(507));
    }
    await this.#client.deleteMany([marker, dataKey], { replicas: "ready", wait });
  }

  async retire(id) {
    return (await this.#client.deleteMany(this.#keys(id))) > 0;
  }

  wasLoggedOut(id) {
    const [marker] = this.#keys(id);
    return this.#client[HAS_TOMBSTONE](marker);
  }

  async #dataEntry(id) {
    const [marker, dataKey] = this.#keys(id);
    const found = await this.#client.entriesOf([marker, dataKey]);
    return found.get(marker)?.text === "" ? found.get(dataKey) : null;
  }

  /** After a 504 the write is kept, and a pod that is out of reach is no reason to fail the request. */
  async #writeData(id, text, age, ifMatch) {
    const [, dataKey] = this.#keys(id);
    const options = { ttl: Math.min(age, LONGEST_TTL_MS), ifMatch, replicas: "ready", wait: WRITE_WAIT_MS };
    await this.#client.put(dataKey, text, options).catch(bear(504)).catch(explainFullMap);
  }

  /** With a hash, since the status page and the logs show keys. */
  #keys(id) {
    const marker = this.#prefix + createHash("sha256").update(id).digest("base64url").slice(0, HASH_LENGTH);
    return [marker, `${marker}/d`];
  }
}

/** Sessions with signed ids. index.d.mts describes the methods. */
export class Sessions {
  #secrets;
  #keys;

  constructor(secret, options) {
    this.#secrets = [secret].flat();
    if (this.#secrets.length === 0 || !this.#secrets.every((it) => it?.length > 0)) throw new TypeError("the secret is empty");
    this.#keys = new SessionKeys(options);
  }

  create(data, age) {
    return this.#keys.create(data, age, signed(randomBytes(RANDOM_DIGITS / 2).toString("hex"), this.#secrets[0]));
  }

  async load(id) {
    return this.#isSigned(id) ? this.#keys.load(id) : null;
  }

  save(session, age) {
    return this.#keys.save(session, age);
  }

  async logOut(id) {
    if (id && typeof id === "string") await this.#keys.logOut(id, { isSigned: this.#isSigned(id) });
  }

  retire(id) {
    return this.#keys.retire(id);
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

function checkedAge(age) {
  if (!Number.isFinite(age)) throw new TypeError("the age of a session must be a number of milliseconds");
  return age;
}

/** For `catch`: lets any error pass but a response with this status. */
export function bear(status) {
  return (error) => {
    if (error.status !== status) throw error;
  };
}

function explainFullMap(error) {
  if (error.status !== 507) throw error;
  throw new SidecarError(507, `there is no room for this session, so let sessions end sooner or enlarge the map: ${error.reason}`);
}
