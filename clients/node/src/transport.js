const timers = require("node:timers");
const { Calls } = require("./calls.js");
const { PlainHttp } = require("./plain-http.js");
const { Stream } = require("./stream.js");
const { after, cancel, now } = require("./time.js");
const { upgrade } = require("./upgrade.js");

/** @import { Call, Reply } from "./calls.js" */
/** @import { Endpoint } from "./endpoint.js" */

/** How long calls use plain HTTP after a stream couldn't be opened. */
const UPGRADE_INTERVAL = 10;
/** After so long without a call, a blocked event loop may have missed the end of a connection. */
const QUIET_PERIOD = 0.1;

/** Sends the calls of each turn of the event loop: on a stream if it can, or else over plain HTTP. */
class Transport {
  #endpoint;
  #calls;
  #plainHttp;
  /** @type {Stream | undefined} */
  #stream;
  /** @type {Call[]} */
  #unsent = [];
  #flushedAt = 0;

  /** Whether calls wait for a new stream. They don't once that has failed or was slow. */
  #expectsStream = true;
  #longestHold;
  #nextUpgradeAt = 0;

  /**
   * @param {Endpoint} endpoint
   * @param {number} timeout
   */
  constructor(endpoint, timeout) {
    this.#endpoint = endpoint;
    this.#calls = new Calls(endpoint.origin, timeout);
    this.#plainHttp = new PlainHttp(endpoint, this.#calls);
    this.#longestHold = Math.min(timeout / 4, 1);
  }

  /**
   * @param {string} path
   * @param {string} body
   * @param {number} timeout
   * @returns {Promise<Reply>}
   */
  send(path, body, timeout) {
    return new Promise((resolve, reject) => {
      const call = { path, body, deadline: now() + timeout, resolve, reject, hangUp: undefined };
      this.#calls.add(call);
      this.#enqueue(call);
    });
  }

  /** @param {Call} call */
  #enqueue = (call) => {
    call.hangUp = undefined;
    if (this.#unsent.push(call) === 1) timers.setImmediate(this.#endTurn);
  };

  #endTurn = () => {
    const time = now();
    // One more turn reads the sockets, so that no call is sent on one that the sidecar has closed.
    if (time - this.#flushedAt > QUIET_PERIOD) timers.setImmediate(() => this.#flush(now()));
    else this.#flush(time);
  };

  /** @param {number} time */
  #flush(time) {
    this.#flushedAt = time;
    const stream = this.#stream?.acceptsCalls(time) ? this.#stream : undefined;
    if (!stream) {
      if (time >= this.#nextUpgradeAt) this.#openStream();
      if (this.#expectsStream) return; // openStream flushes again
    }
    const calls = this.#unsent.filter((call) => this.#calls.isOpen(call));
    this.#unsent = [];
    if (stream) stream.send(calls, time);
    else for (const call of calls) this.#plainHttp.send(call);
  }

  async #openStream() {
    /** @param {boolean} hasStream */
    const endHold = (hasStream) => {
      this.#expectsStream = hasStream;
      if (this.#unsent.length > 0) this.#flush(now());
    };
    this.#nextUpgradeAt = Infinity;
    const hold = after(this.#longestHold, () => endHold(false)).unref();
    const socket = await upgrade(this.#endpoint);
    cancel(hold);
    this.#stream = socket && new Stream(socket, this.#calls, this.#enqueue);
    this.#nextUpgradeAt = socket ? 0 : now() + UPGRADE_INTERVAL;
    endHold(socket !== undefined);
  }
}

exports.Transport = Transport;
