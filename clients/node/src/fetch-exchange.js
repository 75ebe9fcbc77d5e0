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
  /** @type {Request} Hono has it in its context. */
  #raw;
  /** @type {Record<string, string>} Those of the decision. */
  #headers = {};
  /** @type {FetchWork | undefined} */
  #work;

  /** @param {api.Untyped[]} args Those of a handler. */
  constructor(args) {
    this.#args = args;
    const [request] = args;
    this.#raw = request.req?.raw ?? request;
    this.locals = request;
  }

  /** @param {Function} demandOf Next.js has the route's parameters in the second argument. */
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
    // Hono's handler for a WebSocket returns at the handshake, and the work lasts as its connection does.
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
        return response; // an upgrade can't be copied
      }
      // The result is a copy, because a Response may be immutable, or serve many requests.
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
    const status = response.status === 200 ? 429 : response.status; // 200 is only the default
    return new Response(response.body, { status, headers });
  }

  /** Hono's context adds the headers that earlier middleware has set. */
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
 * @param {api.Untyped} result Servers replace the global Response, so instanceof can't tell.
 * @param {string} origin
 * @returns {Response}
 */
function responseOf(result, origin) {
  if (typeof result?.status === "number" && result.headers) return result;
  throw new TypeError(`${origin} must return a Response`);
}

exports.FetchExchange = FetchExchange;
