// Takes the place of express-session where npm's registry is out of reach. It makes the calls to a store that the package documents,
// and those of its base class `Store`. The GitHub workflow runs the same tests with the real package.

const { createHmac, randomUUID } = require("node:crypto");
const { EventEmitter } = require("node:events");

class Cookie {
  constructor(originalMaxAge = null) {
    this.originalMaxAge = originalMaxAge;
  }

  set maxAge(ms) {
    this.originalMaxAge = ms;
  }

  get expires() {
    return this.originalMaxAge && new Date(Date.now() + this.originalMaxAge);
  }

  /** `false` asks for a cookie that ends with the browser. */
  set expires(date) {
    this.originalMaxAge = date && date - Date.now();
  }
}

class Session {
  #request;
  #id;

  constructor(request, data) {
    this.#request = request;
    this.#id = request.sessionID;
    Object.assign(this, data);
  }

  get id() {
    return this.#id;
  }

  get req() {
    return this.#request;
  }

  save(callback) {
    this.req.sessionStore.set(this.#id, this, callback);
  }

  regenerate(callback) {
    this.req.sessionStore.regenerate(this.req, callback);
  }

  destroy(callback) {
    delete this.req.session;
    this.req.sessionStore.destroy(this.#id, callback);
  }
}

class Store extends EventEmitter {
  regenerate(request, callback) {
    this.destroy(request.sessionID, (error) => {
      this.generate(request);
      callback(error);
    });
  }

  createSession(request, data) {
    request.session = new Session(request, { ...data, cookie: new Cookie(data.cookie.originalMaxAge) });
    return request.session;
  }
}

const sign = (id, secret) => `${id}.${createHmac("sha256", secret).update(id).digest("hex")}`;
const contentOf = (session) => JSON.stringify({ ...session, cookie: null });

function idOf(request, { name, secret }) {
  const value = request.headers.cookie?.match(`(?:^|; )${name}=([^;]*)`)?.[1] ?? "";
  const [id] = value.split(".");
  return [secret].flat().some((it) => sign(id, it) === value) ? id : undefined;
}

/** Like the package, it sends the head before the store is done. `first` has the id and the content with which the request began. */
function finishWithResponse(request, response, options, cookieId, first) {
  const { end, writeHead } = response;
  const { store } = options;
  const isNew = () => request.sessionID !== cookieId;
  const isModified = () => request.sessionID !== first.id || contentOf(request.session) !== first.content;
  const wantsSave = () => isModified() || (isNew() ? options.saveUninitialized : options.resave);
  const repeatsCookie = () => options.rolling || (request.session.cookie.expires != null && isModified());

  response.writeHead = (...values) => {
    if (request.session && request.sessionID && (isNew() ? wantsSave() : repeatsCookie())) {
      response.setHeader("Set-Cookie", `${options.name}=${sign(request.sessionID, [options.secret].flat()[0])}`);
    }
    return writeHead.apply(response, values);
  };

  response.end = (...values) => {
    const { session, sessionID: id } = request;
    const needsStore = session ? !isNew() || wantsSave() : options.unset === "destroy";
    if (!id || !needsStore) return end.apply(response, values);

    function finish(error) {
      if (error) console.error(error);
      end.apply(response, values);
    }
    if (session) store[wantsSave() ? "set" : "touch"](id, session, finish);
    else store.destroy(id, finish);
    if (!response.headersSent) response.flushHeaders();
  };
}

module.exports = function session(given) {
  const options = { name: "connect.sid", ...given };
  const { store } = options;

  store.generate = (request) => {
    request.sessionID = randomUUID();
    request.session = new Session(request, { cookie: new Cookie(options.cookie?.maxAge) });
  };

  return (request, response, next) => {
    const cookieId = idOf(request, options);
    Object.assign(request, { sessionStore: store, sessionID: cookieId });

    const first = {};
    finishWithResponse(request, response, options, cookieId, first);

    function begin(error, data) {
      if (error) return next(error);

      if (data) store.createSession(request, data);
      else store.generate(request);
      Object.assign(first, { id: request.sessionID, content: contentOf(request.session) });
      next();
    }

    if (cookieId) store.get(cookieId, begin);
    else begin();
  };
};

module.exports.Store = Store;
