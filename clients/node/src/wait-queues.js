const { onAbort } = require("./abort.js");
const { Denied } = require("./errors.js");
const { after, cancel } = require("./time.js");

/** @import { Wait } from "./wait.js" */

const WAITERS_AT_SIDECAR = 32; // for each rule and key

/**
 * Queues the callers that wait for the same rule and key. Only the first 32 ask the sidecar, and
 * the others wait here in order of arrival. If thousands asked at once, each would keep a
 * connection over plain HTTP, and if this process died, all the turns that they had booked would go
 * unused.
 */
class WaitQueues {
  /** @type {Map<string, {asking: number, waiting: Set<() => void>}>} */
  #queues = new Map();

  /**
   * Calls ask once the caller is among the first 32 of its queue. It throws Denied if the wait's
   * time runs out before that.
   * @template T
   * @param {import("./fields.js").Fields} subject
   * @param {Wait} wait
   * @param {() => Promise<T>} ask
   */
  async run({ rule, plan, key, address, authorization }, wait, ask) {
    const name = JSON.stringify([rule, plan, key, address, authorization]);
    const queue = this.#queues.get(name) ?? { asking: 0, waiting: new Set() };
    this.#queues.set(name, queue);
    if (queue.asking < WAITERS_AT_SIDECAR) queue.asking++;
    else await awaitPlace(queue.waiting, wait, `${rule}`);
    try {
      return await ask();
    } finally {
      const [next] = queue.waiting;
      if (next) next();
      else if (--queue.asking === 0) this.#queues.delete(name);
    }
  }
}

/**
 * Resolves when an earlier waiter has finished, so that this one may ask the sidecar.
 * @param {Set<() => void>} waiting
 * @param {Wait} wait
 * @param {string} rule
 * @returns {Promise<void>}
 */
function awaitPlace(waiting, wait, rule) {
  return new Promise((resolve, reject) => {
    const leave = () => {
      waiting.delete(proceed);
      cancel(timer);
      stopListening();
    };
    const proceed = () => {
      leave();
      resolve();
    };
    /** @param {unknown} reason */
    const giveUp = (reason) => {
      leave();
      reject(reason);
    };
    const timer = after(wait.left(), () => giveUp(new Denied(1, {}, { rule })));
    const stopListening = onAbort(wait.signal, () => giveUp(wait.signal?.reason));
    waiting.add(proceed);
  });
}

exports.WaitQueues = WaitQueues;
