const { sleep, unlessAborted } = require("./abort.js");
const { Decision } = require("./decision.js");
const { bodyOf, fieldsOf } = require("./fields.js");

/** @import { Charge } from "../types/index.js" */

/**
 * Charges a request. Under a leaky limit, the decision may have a delay, which the caller must wait
 * out with waitInQueue.
 * @param {import("./sidecar.js").Sidecar} sidecar
 * @param {Charge | readonly Charge[]} charge
 * @param {AbortSignal} [signal]
 */
function take(sidecar, charge, signal) {
  const charges = Array.isArray(charge) ? charge.map(fieldsOf) : [fieldsOf(charge)];
  const ask = () =>
    sidecar.post("/take", bodyOf(charges)).then((reply) => new Decision(sidecar, charges, reply));
  return unlessAborted(signal, ask, refund);
}

/**
 * Resolves at a request's turn, or refunds it and rejects as soon as signal aborts.
 * @param {Decision} decision
 * @param {AbortSignal | undefined} signal
 */
async function waitInQueue(decision, signal) {
  try {
    await sleep(decision.answer.delay, signal);
  } catch (reason) {
    refund(decision);
    throw reason;
  }
}

/** @param {Decision} decision */
function refund(decision) {
  decision.settle(0); // in the background; it never rejects
}

exports.refund = refund;
exports.take = take;
exports.waitInQueue = waitInQueue;
