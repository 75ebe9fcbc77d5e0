const { inspect, types } = require("node:util");
const { unlessAborted } = require("./abort.js");
const { Decision } = require("./decision.js");
const { Endpoint } = require("./endpoint.js");
const { fieldsOf, merge } = require("./fields.js");
const { Lines } = require("./lines.js");
const { limitMiddleware, slotMiddleware } = require("./middleware.js");
const { Sidecar } = require("./sidecar.js");
const { awaitSlot, Lease } = require("./slots.js");
const { refund, take, waitInQueue } = require("./take.js");
const { Transport } = require("./transport.js");
const { awaitTurn } = require("./turns.js");
const { Wait } = require("./wait.js");

/** @import * as api from "../types/index.js" */

const DEFAULT_URL = "http://127.0.0.1:7480";
const DEFAULT_TIMEOUT = 15; // an overloaded sidecar can wait 10 s for its peers, and then for the CPU
const DEFAULT_TTL = 10;

/** @implements {api.Shoal} */
class Shoal {
  #sidecar;
  #lines = new Lines();

  /** @param {api.ShoalOptions | Sidecar} options Only the fake brings its own sidecar. */
  constructor(options = {}) {
    this.#sidecar = options instanceof Sidecar ? options : sidecarOf(options);
  }

  /**
   * @param {(api.Charge & api.Abortable) | readonly api.Charge[]} charge
   * @param {api.Abortable} [options]
   */
  async take(charge, options) {
    let signal = options?.signal;
    if (charge && typeof charge === "object" && "signal" in charge)
      ({ signal = signal, ...charge } = charge);
    const decision = await take(this.#sidecar, charge, signal);
    if (decision.answer.delay > 0) await waitInQueue(decision, signal);
    return decision;
  }

  /** @type {api.Shoal["waitForTurn"]} */
  async waitForTurn({ wait, signal, ...fields }) {
    const charge = fieldsOf(fields);
    const ask = async () => {
      const reply = await this.#wait("/wait", charge, new Wait(wait, signal), awaitTurn);
      return new Decision(this.#sidecar, [charge], reply);
    };
    return unlessAborted(signal, ask, refund);
  }

  /**
   * @template T
   * @param {api.SlotOptions} options
   * @param {() => T | PromiseLike<T>} work
   * @param {api.MiddlewareOptions} [middleware] Only slotMiddleware passes it.
   * @returns {Promise<T>}
   */
  async withSlot({ wait = 0, ttl = DEFAULT_TTL, signal, ...fields }, work, middleware) {
    const subject = fieldsOf(fields);
    const ask = async () => {
      const request = merge(subject, { ttl });
      const patience = new Wait(wait, signal, middleware?.failOpen);
      const { answer } = await this.#wait("/acquire", request, patience, awaitSlot);
      return new Lease(this.#sidecar, merge(subject, { slot: answer.slot }), ttl);
    };
    const lease = await unlessAborted(signal, ask, (unwanted) => unwanted.release());
    try {
      signal?.throwIfAborted(); // work that listens for the abort would never hear it
      const result = work();
      if (types.isGeneratorObject(result)) {
        throw new TypeError(
          "a generator would run after its slot is freed; read it within withSlot",
        );
      }
      return await result;
    } finally {
      await lease.release();
    }
  }

  /** @param {api.Subject & {seconds: number}} options */
  async block(options) {
    await this.call("/block", options);
  }

  /**
   * @param {string} path
   * @param {object} body
   */
  async call(path, body) {
    if (!/^\/[\w/-]+$/.test(path)) {
      throw new TypeError(`the path is ${inspect(path)}; write it like "/usage"`);
    }
    const fields = fieldsOf(body);
    if (Array.isArray(fields.charges)) fields.charges = fields.charges.map(fieldsOf);
    const wait = Math.max(0, Number(fields.wait) || 0);
    return (await this.#sidecar.post(path, fields, this.#sidecar.timeout + wait)).answer;
  }

  /** @type {api.Shoal["middleware"]} */
  middleware(chargeOf, options) {
    return limitMiddleware(this.#sidecar, chargeOf, options);
  }

  /** @type {api.Shoal["slotMiddleware"]} */
  slotMiddleware(slotOf, options) {
    return slotMiddleware(this, slotOf, options);
  }

  /**
   * Asks once if the caller may not wait. Otherwise keepAsking does, from the front of its line.
   * @param {string} path
   * @param {import("./fields.js").Fields} body
   * @param {Wait} wait
   * @param {typeof awaitTurn} keepAsking
   */
  #wait(path, body, wait, keepAsking) {
    if (wait.seconds === 0) return this.#sidecar.post(path, merge(body, { wait: 0 }));
    return this.#lines.run(body, wait, () => keepAsking(this.#sidecar, body, wait));
  }
}

/** @param {api.ShoalOptions} options */
function sidecarOf(options) {
  if (typeof options !== "object") {
    throw new TypeError('give Shoal its options as an object, such as { url: "http://shoal" }');
  }
  const { url, token, timeout = DEFAULT_TIMEOUT } = options;
  if (typeof timeout !== "number" || !(timeout > 0)) {
    throw new TypeError(`timeout is ${inspect(timeout)}; give a number of seconds, such as 15`);
  }
  const endpoint = new Endpoint(
    url || process.env.SHOAL_URL || DEFAULT_URL,
    token || process.env.SHOAL_API_TOKEN || "",
  );
  return new Sidecar(new Transport(endpoint, timeout), timeout);
}

exports.Shoal = Shoal;
