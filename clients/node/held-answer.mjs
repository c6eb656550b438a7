// Makes an answer of Express wait for the session store.
//
// express-session sends the head of an answer before the store is done. A browser follows a redirect at once, perhaps to another pod,
// and takes it for a success whatever happens afterwards.

// The headers that must not stay when an error page replaces an answer.
const HEADERS_OF_THE_ANSWER = /^(set-cookie|location|etag|cache-control|content-(length|type|encoding|disposition))$/;

/**
 * When the application ends an answer that `needsStore()`, this awaits `store()`, and then calls `send` with a function that ends it.
 * If `store` fails, the answer gives way to Express's error handler, and the browser keeps its cookies.
 *
 * A stream writes its head before its end, so it awaits `store()` then too.
 */
export function holdAnswer(request, { needsStore, store, send }) {
  // `request.next` is gone once all routes have passed, as for a 404.
  const { res: response, next: firstNext } = request;
  const { end, writeHead } = response;
  let state = "open";
  let storingForHead;

  async function storeForAnswer() {
    const isErrorPage = response.statusCode >= 500;

    // This also lets the handler run to its end, which may log out just after it has answered.
    await storingForHead;
    try {
      await store();
    } catch (error) {
      if (!isErrorPage) throw error;
    }
  }

  async function finish(parts) {
    state = "held";
    const stopPretending = pretendSent(response);

    try {
      await storeForAnswer();
    } finally {
      state = "released";
      stopPretending();
    }
    send(() => end.apply(response, parts));
  }

  function replaceWithErrorPage(error) {
    if (!response.headersSent) {
      response.statusCode = 500;
      for (const name of response.getHeaderNames()) {
        if (HEADERS_OF_THE_ANSWER.test(name)) response.removeHeader(name);
      }
    }
    (request.next ?? firstNext)(error);
  }

  response.writeHead = (...parts) => {
    writeHead.apply(response, parts);
    if (state === "open") storingForHead = holdInSocket(response, storeForAnswer()).catch(replaceWithErrorPage);
    return response;
  };

  response.end = (...parts) => {
    if (state === "open" && !needsStore()) state = "released";
    if (state === "released") return end.apply(response, parts);
    if (state === "open") finish(parts).catch(replaceWithErrorPage);
    return response;
  };
}

/** Code that runs after the end of an answer must not change it, or begin a second one. Returns a function that undoes this. */
function pretendSent(response) {
  const { setHeader, writeHead, statusCode } = response;
  Object.defineProperty(response, "headersSent", { value: true, configurable: true });
  response.setHeader = response.writeHead = () => {
    throw new Error("Cannot set headers after they are sent to the client");
  };

  return () => {
    delete response.headersSent;
    Object.assign(response, { setHeader, writeHead, statusCode });
  };
}

/** For an answer that is already being written. It waits in the socket, and a failure can only close the connection. */
export async function holdInSocket(response, work) {
  const { socket } = response;
  socket?.cork();

  try {
    await work;
  } catch (error) {
    response.destroy();
    throw error;
  }
  socket?.uncork();
}
