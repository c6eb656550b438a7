// session({ store: new SessionStore(), secret, resave: false, saveUninitialized: false })
//
// express-session signs its cookies, so each id that reaches the store is one that a client has been given, or one that was just made.

import { setImmediate } from "node:timers/promises";
import expressSession from "express-session";
import { checked } from "./client.mjs";
import { holdAnswer, holdInSocket } from "./held-answer.mjs";
import { DAY_MS, hashOf } from "./session-layout.mjs";
import { SessionEnded, SessionKeys, WRITE_WAIT_MS, tolerate } from "./sessions.mjs";

// The map has only the hashes of ids. With this before it, a hash from `all` stands for its id in `destroy`.
const LISTED = "listed:";

const everySession = () => true;

export class SessionStore extends expressSession.Store {
  #keys;
  #ageWithoutExpiry;
  #makeSession;

  // By the object in which a request has it: the stored session, which `SessionKeys` keeps up to date.
  #sessions = new WeakMap();
  // Those objects that their request has saved, and those that `regenerate` has made: for what may be a login, or after a sure logout.
  #saved = new WeakSet();
  #logins = new WeakSet();
  #farewells = new WeakSet();

  // For each request, the calls that its answer waits for. Each resolves to nothing, or to an error that must replace the answer.
  #calls = new WeakMap();
  // Is set while express-session ends this response. With `unset: "destroy"`, it calls `destroy` only then.
  #endingResponse = null;

  // A store is not told the option `rolling`. This is undefined until an answer has shown it, and stays true once one has.
  #isRolling;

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
      this.#watch(request);
    };
  }

  get(id, callback) {
    respond(callback, this.#get(id));
  }

  createSession(request, data) {
    const object = super.createSession(request, data);
    if (this.#sessions.has(data)) this.#sessions.set(object, this.#sessions.get(data));
    this.#watch(request);
    return object;
  }

  set(id, object, callback) {
    this.#saved.add(object);
    const saving = this.#set(id, object);

    // A save that has failed is tried again before the answer leaves.
    this.#calls.get(object.req)?.push(saving.then(ignore, ignore));
    respond(callback, saving);
  }

  touch(id, object, callback) {
    // When express-session ends a held answer, `#finish` has just renewed its session.
    respond(callback, this.#endingResponse ? Promise.resolve() : this.#touch(id, object));
  }

  destroy(id, callback) {
    const logout = id?.startsWith(LISTED) ? this.#keys.logOut(id.slice(LISTED.length), { isSigned: true }) : this.#logOut(id);
    respond(callback, this.#endingResponse ? holdInSocket(this.#endingResponse, logout) : logout);
  }

  regenerate(request, callback) {
    const regenerating = this.#regenerate(request);
    this.#calls.get(request)?.push(regenerating.catch((error) => error));
    respond(callback, regenerating);
  }

  all(callback) {
    const withIds = (found) => [...found].map(([hash, data]) => ({ ...data, id: LISTED + hash }));
    respond(callback, this.#keys.find(everySession).then(withIds));
  }

  length(callback) {
    respond(callback, this.#keys.find(everySession).then((found) => found.size));
  }

  clear(callback) {
    respond(callback, this.logOutAll(everySession).then(ignore));
  }

  logOutAll(isWanted) {
    return this.#keys.logOutAll(isWanted).catch(throwAsServerError);
  }

  /** Is called for each session object that a request gets. */
  #watch(request) {
    // Only Express has both, and without them there is no answer to hold, or no error handler.
    if (!request.res || !request.next) return;

    if (!this.#calls.has(request)) {
      const calls = [];
      this.#calls.set(request, calls);

      const isBlank = () => this.#isUnstored(request.sessionID) && !hasData(request.session);
      const sendsCookie = this.#foreseeCookie(request);
      holdAnswer(request, {
        needsStore: () => calls.length > 0 || !request.session || !isBlank(),
        store: () => this.#finish(request, sendsCookie).catch(throwAsServerError),
        send: (end) => this.#send(request.res, end),
      });
      hideCookieWhile(request, isBlank);
    }
    noteDestroy(request.session, this.#calls.get(request));
  }

  /** Returns a function that says whether express-session may still send the request's cookie, if the session has a given text. */
  #foreseeCookie(request) {
    const { res: response, sessionID: id } = request;
    const first = this.#sessions.get(request.session)?.text;
    if (!first) return () => false;

    const isOpen = () => request.session && request.sessionID === id;
    const { writeHead } = response;
    let hasHead = false;

    response.writeHead = (...parts) => {
      writeHead.apply(response, parts);
      hasHead = true;

      const hasCookie = String(response.getHeader("set-cookie")).includes(encodeURIComponent(id));
      // Comparing the data is costly, so that is left out if the answer can teach nothing.
      const isNews = this.#isRolling === undefined || (hasCookie && !this.#isRolling);
      if (isNews && isOpen() && textOf(request.session) === first) this.#isRolling = hasCookie;
      return response;
    };
    return (text) => !hasHead && isOpen() && (this.#isRolling !== false || (request.session.cookie.expires != null && text !== first));
  }

  /** Does what express-session would do after it has sent the head, so that its own call finds nothing left to write. */
  async #finish(request, sendsCookie) {
    let isStored = false;
    try {
      const failure = await firstFailureOf(this.#calls.get(request));
      if (failure) throw failure;
      isStored = !request.session || !request.sessionID || (await this.#set(request.session.id, request.session, sendsCookie));
    } finally {
      // express-session saves nothing for a request without an id, and sets no cookie.
      if (!isStored) request.sessionID = undefined;
    }
  }

  #send(response, end) {
    this.#endingResponse = response;
    try {
      end();
    } finally {
      this.#endingResponse = null;
    }
  }

  #isUnstored(id) {
    return this.#newIds.get(id)?.isStored === false;
  }

  async #get(id) {
    const stored = await this.#keys.load(id);
    if (!stored) return null;

    const object = JSON.parse(stored.text);
    const { cookie } = object;
    if (typeof cookie?.originalMaxAge === "number") cookie.expires = new Date(Date.now() + cookie.originalMaxAge).toISOString();

    this.#sessions.set(object, stored);
    return object;
  }

  /** Returns false if the session was logged out. */
  async #set(id, object, sendsCookie) {
    if (this.#isUnstored(id)) {
      // With `saveUninitialized`, each probe and each junk cookie would otherwise take room.
      return !hasData(object) || this.#create(id, object);
    }

    const text = textOf(object);
    const known = this.#sessions.get(object);
    if (await this.#save(known?.id === id ? known : { id }, text, object, sendsCookie?.(text))) return true;

    // A request that has outlived its session saves nothing. For other callers, `set` is documented to insert.
    return !known && !object.req && this.#create(id, object);
  }

  /** Returns false if the id was logged out, or its data is dropped. */
  async #create(id, object) {
    if (await this.#keys.wasLoggedOut(id)) return false;

    // This comes first, since the cookie may return for a logout while the login still waits for other pods.
    const newId = this.#newIds.get(id) ?? {};
    newId.isStored = true;

    const isVisitor = ["GET", "HEAD"].includes(object.req?.method) && !this.#logins.has(object);
    try {
      this.#sessions.set(object, await this.#keys.create(id, textOf(object), this.#ageOf(object), isVisitor));
    } catch (error) {
      newId.isStored = false;
      // The logout has succeeded, even if a full map has no room for its farewell message.
      if (error.status === 507 && this.#farewells.has(object)) return false;
      throw error;
    }
    return true;
  }

  /** Returns whether the session is still there. */
  async #save(stored, text, object, sendsCookie) {
    // A `touch` may follow before this save is done, and must not write the former data over it.
    stored.latestText = text;

    try {
      await this.#keys.save(stored, text, this.#ageOf(object), sendsCookie);
      return true;
    } catch (error) {
      if (error instanceof SessionEnded) return false;
      throw error;
    }
  }

  /** Keeps the stored data, apart from the cookie's attributes. */
  async #touch(id, object) {
    const stored = this.#sessions.get(object) ?? (await this.#keys.load(id));
    const text = stored?.latestText ?? stored?.text;
    if (text) await this.#save(stored, textOf({ ...JSON.parse(text), cookie: object.cookie }), object);
  }

  async #logOut(id, wait) {
    const { isStored = true, unknownId } = this.#newIds.get(id) ?? {};
    if (unknownId) await this.#keys.logOut(hashOf(unknownId), { isSigned: true, wait });
    if (isStored) await this.#keys.logOut(hashOf(id), { isSigned: true, wait });
  }

  /** After a failure, the inherited method replaces the cookie all the same, and a repeated logout would do nothing. */
  async #regenerate(request) {
    const id = request.session?.id ?? request.sessionID;

    // express-session sets no cookie for a request without an id.
    request.sessionID = undefined;

    // Passport, like the manual of express-session, saves first in a logout, and not in a login. Only a login may go unconfirmed.
    const isLogout = this.#saved.has(request.session);
    // Others may also save before a login, which must never become a visitor. Passport sets the user to null only in a logout.
    const isPassportsLogout = isLogout && request.logout && request.user === null;

    if (isLogout) await this.#logOut(id);
    else await this.#logOut(id, WRITE_WAIT_MS).catch(tolerate(504));
    this.generate(request);
    (isPassportsLogout ? this.#farewells : this.#logins).add(request.session);
  }

  #ageOf({ cookie }) {
    if (typeof cookie?.originalMaxAge === "number") return cookie.originalMaxAge;
    return cookie?.expires ? new Date(cookie.expires) - Date.now() : this.#ageWithoutExpiry;
  }
}

/** The list can grow meanwhile: the callback of one call may make the next, as when Passport saves and then regenerates. */
async function firstFailureOf(calls) {
  let failure;
  for (const call of calls) {
    const error = await call;
    failure ??= error;
    await setImmediate();
  }
  return failure;
}

/** The store's `destroy` is not told the request, and the application may neither wait for it nor look at its error. */
function noteDestroy(session, calls) {
  const { destroy } = session;

  function destroyAndNote(callback) {
    const outcome = new Promise((resolve) => destroy.call(this, resolve));
    calls.push(outcome);
    outcome.then((error) => process.nextTick(callback ?? warn, error));
    return this;
  }
  Object.defineProperty(session, "destroy", { value: destroyAndNote, configurable: true, writable: true });
}

/** With `saveUninitialized`, a cookie that opens nothing would replace a good one. None is set for a request without an id. */
function hideCookieWhile(request, isHidden) {
  const { res: response } = request;
  const { writeHead } = response;

  response.writeHead = (...parts) => {
    const id = request.sessionID;
    if (isHidden()) request.sessionID = undefined;
    try {
      return writeHead.apply(response, parts);
    } finally {
      request.sessionID = id;
    }
  };
}

function hasData(object) {
  return Object.entries(object ?? {}).some(([name, value]) => name !== "cookie" && JSON.stringify(value) !== undefined);
}

/** Leaves out what differs from one request to the next: the cookie's expiry, and the millisecond that its age loses at times. */
function textOf(object) {
  const cookie = object.cookie && JSON.parse(JSON.stringify(object.cookie));
  delete cookie?.expires;
  if (cookie?.originalMaxAge) cookie.originalMaxAge = Math.round(cookie.originalMaxAge / 100) * 100;
  return JSON.stringify({ ...object, cookie });
}

/** The callback runs outside the promise, so that what it throws is not taken for the store's failure. */
function respond(callback, promise) {
  const callBack = (...results) => process.nextTick(callback ?? warn, ...results);
  promise.catch(throwAsServerError).then((result) => callBack(null, result), callBack);
}

/** Express gives a page the status of its error, and the sidecar's 401 would look like a logout. */
function throwAsServerError(error) {
  throw error.status && error.status < 500 ? new Error(error.message, { cause: error }) : error;
}

function ignore() {}

function warn(error) {
  if (error) process.emitWarning(error);
}
