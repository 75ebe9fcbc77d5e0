// The guard of the package nestjs-cls sets a request's context with AsyncLocalStorage's enterWith.
// That context reaches the handler only if no earlier guard has returned a promise, and FirstGuard
// returns one when it charges a limit. The handler would then have no context, or on Node.js 20 the
// context of the previous request on its connection, which may be another user's.

const { GUARDS, listOn } = require("./metadata.js");

const CLS_GUARD = "ClsGuard";

/**
 * Moves ClsGuard in front of FirstGuard, if it comes directly after it.
 * @param {object[]} guards The application's global guards, which are reordered in place.
 */
function putClsGuardFirst(guards) {
  const i = guards.findIndex((guard) => guard.constructor?.name === CLS_GUARD);
  // If one of the application's own guards precedes ClsGuard, keep the order that the user chose.
  if (i === 1) guards.unshift(...guards.splice(i, 1));
}

/**
 * Throws if a handler has both a Limit and ClsGuard in UseGuards. Such a guard runs after all
 * global guards, so it can't be moved in front of FirstGuard.
 * @param {import("./declarations.js").Declaration[]} limits
 * @param {Function[]} targets The handler's class and its method.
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
