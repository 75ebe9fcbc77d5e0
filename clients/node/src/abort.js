const { after, cancel } = require("./time.js");

/**
 * Thousands of jobs may share a signal, and Node.js warns of a leak from its eleventh listener. So
 * each signal gets one listener, for all its actions.
 * @type {WeakMap<AbortSignal, Set<() => void>>}
 */
const actionsBySignal = new WeakMap();

/**
 * Calls action when signal aborts. The signal must not be aborted already, or action never runs.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} action
 * @returns {() => void} A function that stops listening for the abort.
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
 * Returns the result of ask, but rejects as soon as signal aborts. The abort doesn't cancel the
 * call to the sidecar, which may already have granted tokens or a slot: without the reply, nobody
 * could give those back. So the call runs on, and if it succeeds after the abort, undo gets its
 * result.
 * @template T
 * @param {AbortSignal | undefined} signal
 * @param {() => Promise<T>} ask
 * @param {(result: T) => unknown} [undo] Gives back what was granted. It must not throw.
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
