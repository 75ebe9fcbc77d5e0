const { inspect } = require("node:util");
const { sleep } = require("./abort.js");
const { Denied, isOutage, ShoalError, Unreachable, warn } = require("./errors.js");
const { clamp, now, withJitter } = require("./time.js");

const SHORTEST_CALL = 0.1; // the least wait in a call, so the sidecar can ask the key's owner
const LONGEST_CALL = 20; // the most, because proxies commonly give up after 30 s
const HOUR = 3600; // the most that the API takes for book_within and waited
const RETRY_DELAY = 0.2; // after a failure
// After a denial, ask again this soon even if retry_after is longer, because an operator may raise
// the limit meanwhile.
const LONGEST_PAUSE = 5;

/** One caller's wait for a turn or a slot, which can take many calls. */
class Wait {
  #start = now();
  #hasWarned = false;
  #failsOpen;

  /**
   * @param {number} seconds
   * @param {AbortSignal | undefined} signal
   * @param {boolean} failsOpen Whether to throw Unreachable at once, instead of waiting for the
   *   sidecar to come back, because the caller then goes on without a limit.
   */
  constructor(seconds, signal, failsOpen = false) {
    if (typeof seconds !== "number" || !(seconds >= 0)) {
      throw new TypeError(`wait is ${inspect(seconds)}; give a number of seconds, such as 60`);
    }
    this.seconds = seconds;
    this.signal = signal;
    this.#failsOpen = failsOpen;
  }

  left() {
    return this.#start + this.seconds - now();
  }

  /** Returns the API's field wait, for the next call. */
  ofOneCall() {
    return clamp(this.left(), SHORTEST_CALL, LONGEST_CALL);
  }

  /** Returns the API's field book_within. */
  bookWithin() {
    return clamp(this.left(), SHORTEST_CALL, HOUR);
  }

  /** Returns the API's field waited, or undefined if the wait has only just begun. */
  waited() {
    const waited = now() - this.#start;
    return waited < SHORTEST_CALL ? undefined : Math.min(waited, HOUR);
  }

  /**
   * Resolves when a call should be repeated after an error, or throws the error if it is final.
   * @param {unknown} error
   */
  async pauseAfter(error) {
    if (error instanceof Denied) {
      if (error.retryAfter === null || error.retryAfter >= this.left()) throw error;
      return this.#pause(Math.min(error.retryAfter, LONGEST_PAUSE));
    }
    if (this.#failsOpen && error instanceof Unreachable) throw error;
    // If the sidecar doesn't know a ticket, the next booking gets a new ticket.
    const mayPass = isOutage(error) || rejects(error, "receipt");
    if (!mayPass || this.left() <= 0) throw error;
    if (!this.#hasWarned) warn("waiting for the sidecar", error);
    this.#hasWarned = true;
    return this.#pause(RETRY_DELAY);
  }

  /** @param {number} seconds */
  #pause(seconds) {
    return sleep(Math.min(withJitter(seconds), this.left()), this.signal);
  }
}

/**
 * Reports whether the sidecar has rejected a call because of a field.
 * @param {unknown} error
 * @param {string} field
 */
function rejects(error, field) {
  return error instanceof ShoalError && error.httpStatus === 400 && error.field === field;
}

exports.rejects = rejects;
exports.Wait = Wait;
