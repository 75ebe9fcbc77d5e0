// The guard of nestjs-cls calls AsyncLocalStorage's enterWith, which reaches the handler only if no
// guard before it has returned a promise. Otherwise the handler has no context, or on Node.js 20 that
// of its connection's previous request.

const { GUARDS, listOn } = require("./metadata.js");

const CLS_GUARD = "ClsGuard";

/** @param {object[]} guards The global ones. It reorders them. */
function putClsGuardFirst(guards) {
  const i = guards.findIndex((guard) => guard.constructor?.name === CLS_GUARD);
  // Behind one of the application's own guards, it stays where it would be without Shoal.
  if (i === 1) guards.unshift(...guards.splice(i, 1));
}

/**
 * @param {import("./declarations.js").Declaration[]} limits
 * @param {Function[]} targets A class and its method, whose guards follow all global ones.
 * @param {string} place
 */
function rejectLateClsGuard(limits, targets, place) {
  if (!limits.some(({ kind }) => kind === "Limit")) return;
  const guards = targets.flatMap((target) => listOn(GUARDS, target));
  if (!guards.some((guard) => guard.name === CLS_GUARD)) return;
  throw new TypeError(
    `in ${place}, ClsGuard would lose its context behind the limit; ` +
      "remove it, and mount nestjs-cls as middleware",
  );
}

exports.putClsGuardFirst = putClsGuardFirst;
exports.rejectLateClsGuard = rejectLateClsGuard;
