// Times are in seconds. The timers come from node:timers, which a test's fake timers leave alone.

const { performance } = require("node:perf_hooks");
const timers = require("node:timers");

const LONGEST_TIMER = 2 ** 31 - 1; // in milliseconds; a longer one would fire at once

/** Reads a monotonic clock. */
const now = () => performance.now() / 1000;

/** @type {(seconds: number, action: () => void) => NodeJS.Timeout} */
const after = (seconds, action) =>
  timers.setTimeout(action, clamp(Math.ceil(seconds * 1000), 1, LONGEST_TIMER));

/** @type {(timer: NodeJS.Timeout | undefined) => void} */
const cancel = (timer) => timers.clearTimeout(timer);

/** @type {(seconds: number) => number} Keeps callers from coming back together. */
const withJitter = (seconds) => seconds * (1 + Math.random());

/** @type {(n: number, least: number, most: number) => number} */
const clamp = (n, least, most) => Math.max(least, Math.min(n, most));

exports.after = after;
exports.cancel = cancel;
exports.clamp = clamp;
exports.now = now;
exports.withJitter = withJitter;
