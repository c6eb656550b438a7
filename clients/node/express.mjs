// session({ store: new SessionStore(), secret, resave: false, saveUninitialized: false })
//
// express-session signs its cookies, so each id that reaches the store is one that a client has been given, or one that was just made.

import { createRequire } from "node:module";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { checked } from "./client.mjs";
import { DAY_MS, SessionEnded, SessionKeys, WRITE_WAIT_MS, bear } from "./sessions.mjs";

// npm installs a folder as a link, and Node would look for express-session only beside the link's target.
const require = createRequire(import.meta.url);
const paths = [dirname(fileURLToPath(import.meta.url)), dirname(process.argv[1] ?? "."), "."];
const { Store } = require(require.resolve("express-session", { paths }));

export class SessionStore extends Store {
  #keys;
  #ageWithoutExpiry;
  #makeSession;

  // By the object in which a request has it: the session as `SessionKeys` has loaded or created it.
  #sessions = new WeakMap();
  // Those objects that their request has created, and those that it has saved.
  #created = new WeakSet();
  #saved = new WeakSet();

  // For each id that a running request has made: whether it is stored, and the id of the request's cookie, which this pod lacks.
  #newIds = new Map();
  #endedRequests = new FinalizationRegistry((id) => this.#newIds.delete(id));

  /** express.d.mts describes the options. */
  constructor(options) {
    super();
    const { age = DAY_MS, ...others } = checked(options, ["age", "client", "prefix", "longest"]);
    this.#keys = new SessionKeys(others);
    this.#ageWithoutExpiry = age;
  }

  /** express-session sets this, and calls it to replace an id that `get` has not found. A logout needs the id that was replaced. */
  set generate(makeSession) {
    this.#makeSession = makeSession;
  }

  get generate() {
    return (request) => {
      const unknownId = request.sessionID;
      this.#makeSession.call(this, request);
      this.#newIds.set(request.sessionID, { isStored: false, unknownId });
      this.#endedRequests.register(request, request.sessionID);
      reportFailedLogouts(request);
    };
  }

  get(id, callback) {
    respond(callback, this.#get(id));
  }

  createSession(request, data) {
    const object = super.createSession(request, data);
    if (this.#sessions.has(data)) this.#sessions.set(object, this.#sessions.get(data));
    reportFailedLogouts(request);
    return object;
  }

  set(id, object, callback) {
    this.#saved.add(object);
    respond(callback, this.#set(id, object));
  }

  touch(id, object, callback) {
    respond(callback, this.#touch(id, object));
  }

  destroy(id, callback) {
    respond(callback, this.#logOut(id));
  }

  regenerate(request, callback) {
    respond(callback, this.#regenerate(request));
  }

  async #get(id) {
    const session = await this.#keys.load(id);
    if (!session) return null;

    const object = structuredClone(session.data);
    const { cookie } = object;
    if (typeof cookie?.originalMaxAge === "number") cookie.expires = new Date(Date.now() + cookie.originalMaxAge).toISOString();

    this.#sessions.set(object, session);
    return object;
  }

  async #set(id, object) {
    const data = dataOf(object);
    const known = this.#sessions.get(object);

    // Until its cookie is sent, nobody can have logged a session out.
    const isUnsent = object.req?.res?.headersSent === false;

    if (this.#newIds.get(id)?.isStored === false) {
      // With `saveUninitialized`, each probe and each junk cookie would otherwise take room.
      const hasData = Object.keys(data).some((name) => name !== "cookie");
      if (hasData && (isUnsent || !(await this.#keys.wasLoggedOut(id)))) await this.#create(id, object);
      return;
    }

    // A remember-me after the login's first save counts for the longest life.
    const hasOtherAge = known?.data.cookie?.originalMaxAge !== data.cookie?.originalMaxAge;
    if (this.#created.has(object) && isUnsent && hasOtherAge) return this.#create(id, object);

    const isThere = await this.#save(known?.id === id ? Object.assign(known, { data }) : { id, data }, object);

    // A request that has outlived its session saves nothing. For other callers, `set` is documented to insert.
    if (!isThere && !known && !object.req && !(await this.#keys.wasLoggedOut(id))) await this.#create(id, object);
  }

  async #create(id, object) {
    // This comes first, since the cookie may return for a logout while the login still waits for other pods.
    if (this.#newIds.has(id)) this.#newIds.get(id).isStored = true;

    this.#sessions.set(object, await this.#keys.create(dataOf(object), this.#ageOf(object), id));
    this.#created.add(object);
  }

  /** Returns whether the session is still there. */
  async #save(session, object) {
    try {
      await this.#keys.save(session, this.#ageOf(object));
      return true;
    } catch (error) {
      if (error instanceof SessionEnded) return false;
      throw error;
    }
  }

  /** Keeps the stored data, apart from the cookie's attributes. */
  async #touch(id, object) {
    const session = this.#sessions.get(object) ?? (await this.#keys.load(id));
    if (!session) return;

    session.data.cookie = dataOf(object).cookie;
    await this.#save(session, object);
  }

  async #logOut(id, wait) {
    const { isStored = true, unknownId } = this.#newIds.get(id) ?? {};
    if (unknownId) await this.#keys.logOut(unknownId, { isSigned: true, wait });
    if (isStored) await this.#keys.logOut(id, { isSigned: true, wait });
  }

  /** After a failure, the inherited method replaces the cookie all the same, and a repeated logout would do nothing. */
  async #regenerate(request) {
    const id = request.session?.id ?? request.sessionID;

    // express-session sets no cookie for a request without an id.
    request.sessionID = undefined;

    // Passport, like the manual of express-session, saves first in a logout, and not in a login. Only a login may go unconfirmed.
    if (this.#saved.has(request.session)) await this.#logOut(id);
    else await this.#logOut(id, WRITE_WAIT_MS).catch(bear(504));
    this.generate(request);
  }

  #ageOf({ cookie }) {
    if (typeof cookie?.originalMaxAge === "number") return cookie.originalMaxAge;
    return cookie?.expires ? new Date(cookie.expires) - Date.now() : this.#ageWithoutExpiry;
  }
}

/** The usual `destroy(() => …)` cannot take an error, and would say goodbye after a failure. So Express's error handler gets it. */
function reportFailedLogouts(request) {
  const { destroy } = request.session;

  function destroyOrReport(callback) {
    const isDeaf = callback?.length === 0 && request.next;
    return destroy.call(this, isDeaf ? (error) => (error ? request.next(error) : callback()) : callback);
  }
  Object.defineProperty(request.session, "destroy", { value: destroyOrReport, configurable: true, writable: true });
}

/** Leaves out what differs from one request to the next: the cookie's expiry, and the millisecond that its age loses at times. */
function dataOf(object) {
  const data = JSON.parse(JSON.stringify(object));
  delete data.cookie?.expires;
  if (data.cookie?.originalMaxAge) data.cookie.originalMaxAge = Math.round(data.cookie.originalMaxAge / 100) * 100;
  return data;
}

/** The callback runs outside the promise, so that what it throws is not taken for the store's failure. */
function respond(callback, promise) {
  const callBack = (...results) => process.nextTick(callback ?? warn, ...results);
  promise.then((result) => callBack(null, result), callBack);
}

function warn(error) {
  if (error) process.emitWarning(error);
}
