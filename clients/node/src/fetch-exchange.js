const { FetchWork } = require("./fetch-work.js");
const { addHeaders, addHeadersToRefusal, setDenialHeaders } = require("./headers.js");
const { CLIENT_HAS_LEFT, REFUSAL, TEXT } = require("./refusal.js");

/** @import * as api from "../types/index.js" */

/** @typedef {import("./route.js").Exchange} Exchange */

/**
 * A request whose handler returns a Response, as in Hono and Next.js.
 * @implements {Exchange}
 */
class FetchExchange {
  #args;
  /** @type {Request} The Fetch API's Request, which Hono keeps in context.req.raw. */
  #raw;
  /** @type {Record<string, string>} The decision's headers, which run adds to the response. */
  #headers = {};
  /** @type {FetchWork | undefined} */
  #work;

  /** @param {api.Untyped[]} args The arguments with which the framework has called the handler. */
  constructor(args) {
    this.#args = args;
    const [request] = args;
    this.#raw = request.req?.raw ?? request;
    this.locals = request;
  }

  /**
   * Passes all arguments on, because Next.js has the route's parameters in the second one.
   * @param {Function} demandOf
   */
  ask(demandOf) {
    return demandOf(...this.#args);
  }

  forwardedFor() {
    return this.#raw.headers.get("x-forwarded-for");
  }

  hasEnded() {
    return this.#raw.signal.aborted;
  }

  endSignal() {
    return this.#raw.signal;
  }

  /** @param {api.Decision} decision */
  report(decision) {
    this.#headers = decision.headers;
    return true;
  }

  /** @param {() => void} release */
  hold(release) {
    // Hono's handler for a WebSocket returns right after the handshake, while the work goes on. So
    // a WebSocket keeps its slot until its socket closes.
    const incoming = this.#args[0].env?.incoming;
    const end = incoming?.upgrade ? () => afterClose(incoming.socket, release) : release;
    this.#work = new FetchWork(this.#raw, end);
  }

  /** @param {() => unknown} handle */
  async run(handle) {
    try {
      const response = responseOf(await handle(), "a handler within limit or hold");
      if (response.status < 200) {
        this.#work?.end();
        // The constructor of Response rejects a status below 200, so an upgrade can't be copied.
        return response;
      }
      // Add the headers to a copy, because the handler's Response may have immutable headers, or be
      // shared by many requests.
      const { status, statusText } = response;
      const headers = new Headers(response.headers);
      if (status === 429) addHeadersToRefusal(headers, this.#headers);
      else addHeaders(headers, this.#headers);
      const body = this.#work ? this.#work.follow(response.body) : response.body;
      return new Response(body, { status, statusText, headers });
    } catch (error) {
      this.#work?.end();
      throw error;
    }
  }

  /** @type {Exchange["refuse"]} */
  async refuse(denied, onDenied) {
    const response = onDenied
      ? responseOf(await onDenied(denied, ...this.#args), "onDenied")
      : this.#refusal();
    const headers = new Headers(response.headers);
    setDenialHeaders(headers, denied.headers);
    // A Response has 200 if onDenied has chosen no status.
    const status = response.status === 200 ? 429 : response.status;
    return new Response(response.body, { status, headers });
  }

  /**
   * Returns the default 429. In Hono, newResponse includes the headers that earlier middleware has
   * set.
   */
  #refusal() {
    const init = { headers: { "content-type": TEXT }, status: 429 };
    return this.#args[0].newResponse?.(REFUSAL, init) ?? new Response(REFUSAL, init);
  }

  abandon() {
    return new Response(null, { status: CLIENT_HAS_LEFT });
  }
}

/**
 * @param {import("node:net").Socket} socket
 * @param {() => void} action
 */
function afterClose(socket, action) {
  if (socket.destroyed) action();
  else socket.once("close", action);
}

/**
 * Returns result if it looks like a Response, and otherwise throws. instanceof would be unreliable,
 * because some servers replace the global Response class.
 * @param {api.Untyped} result
 * @param {string} origin
 * @returns {Response}
 */
function responseOf(result, origin) {
  if (typeof result?.status === "number" && result.headers) return result;
  throw new TypeError(`${origin} must return a Response`);
}

exports.FetchExchange = FetchExchange;
