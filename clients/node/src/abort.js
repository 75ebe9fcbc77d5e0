const { after, cancel } = require("./time.js");

/**
 * Thousands of jobs may share a signal, and Node.js warns of a leak from its eleventh listener. So
 * each signal gets one listener, for all its actions.
 * @type {WeakMap<AbortSignal, Set<() => void>>}
 */
const actionsBySignal = new WeakMap();

/**
 * Calls action when a signal aborts, which it must not have done yet.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} action
 * @returns {() => void} Stops listening.
 */
function onAbort(signal, action) {
  if (!signal) return () => {};
  const actions = actionsBySignal.get(signal) ?? new Set();
  if (actions.size === 0) {
    actionsBySignal.set(signal, actions);
    signal.addEventListener("abort", runActions);
  }
  actions.add(action);
  return () => {
    actions.delete(action);
    if (actions.size === 0) signal.removeEventListener("abort", runActions);
  };
}

/** @this {AbortSignal} */
function runActions() {
  for (const action of actionsBySignal.get(this) ?? []) action();
}

/**
 * Returns the result of ask, but rejects as soon as signal aborts. Hanging up could lose a grant that
 * is on its way, so the call runs on, and a result that its caller never gets goes to undo.
 * @template T
 * @param {AbortSignal | undefined} signal
 * @param {() => Promise<T>} ask
 * @param {(result: T) => unknown} [undo] Must not fail.
 * @returns {Promise<T>}
 */
function unlessAborted(signal, ask, undo) {
  if (!signal) return ask();
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const stopListening = onAbort(signal, () => reject(signal.reason));
    ask()
      .then((result) => (signal.aborted ? undo?.(result) : resolve(result)), reject)
      .finally(stopListening);
  });
}

/**
 * Resolves after some seconds, or rejects as soon as signal aborts.
 * @param {number} seconds
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<void>}
 */
function sleep(seconds, signal) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    if (seconds <= 0) return resolve();
    const timer = after(seconds, () => {
      stopListening();
      resolve();
    });
    const stopListening = onAbort(signal, () => {
      stopListening();
      cancel(timer);
      reject(signal?.reason);
    });
  });
}

exports.onAbort = onAbort;
exports.sleep = sleep;
exports.unlessAborted = unlessAborted;
