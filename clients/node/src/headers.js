// Combines the rate limit headers when a request passes several limits; each call to the sidecar is
// a "check". RateLimit and RateLimit-Policy are lists, to which each check adds its items. The
// X-RateLimit-* headers can describe only one limit: the limit that has denied the request, or else
// the one with the fewest tokens left.

const { isTighter, mergeLists } = require("./ratelimit-lists.js");

/**
 * The headers of a response, with the methods of Headers.
 * @typedef {object} ResponseHeaders
 * @property {(name: string) => unknown} get
 * @property {(name: string, value: string) => unknown} append
 * @property {(name: string) => unknown} delete
 */

/**
 * @typedef {Record<string, string>} CheckHeaders The headers of a decision or a denial, with names
 *   in lower case.
 */

const LIMITS = "ratelimit";
const POLICIES = "ratelimit-policy";
const REMAINING = "x-ratelimit-remaining";
const RESET = "x-ratelimit-reset";
const OF_ONE_LIMIT = ["x-ratelimit-limit", REMAINING, RESET];

/**
 * Adds the headers of a check that has allowed the request.
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} check
 */
function addHeaders(response, check) {
  const isTightest = REMAINING in check && isTighterThanShown(response, check);
  if (isTightest) for (const name of OF_ONE_LIMIT) response.delete(name);
  const headers = { ...check, ...takeLists(response, check) };
  for (const name in headers) {
    const isShown = isTightest || !OF_ONE_LIMIT.includes(name);
    if (isShown && headers[name]) response.append(name, headers[name]);
  }
}

/**
 * Removes RateLimit and RateLimit-Policy from the response, and returns them merged with the
 * check's. It returns no headers if the response has neither.
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} check
 * @returns {CheckHeaders}
 */
function takeLists(response, check) {
  const earlier = { limits: response.get(LIMITS), policies: response.get(POLICIES) };
  if (!earlier.limits && !earlier.policies) return {};
  const { limits, policies } = mergeLists(earlier, {
    limits: check[LIMITS],
    policies: check[POLICIES],
  });
  response.delete(LIMITS);
  response.delete(POLICIES);
  return { [LIMITS]: limits, [POLICIES]: policies };
}

/**
 * Adds the headers of an allowing check to a 429 that the handler has returned, as after an inner
 * limit's denial. It adds only missing headers, and never X-RateLimit-*, so that the response still
 * describes the limit that has denied.
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} check
 */
function addHeadersToRefusal(response, check) {
  for (const name in check) {
    if (!OF_ONE_LIMIT.includes(name) && !response.get(name)) response.append(name, check[name]);
  }
}

/**
 * Replaces the headers of earlier checks with those of a denial.
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} denial
 */
function setDenialHeaders(response, denial) {
  for (const name of [...OF_ONE_LIMIT, ...Object.keys(denial)]) response.delete(name);
  for (const name in denial) response.append(name, denial[name]);
}

/**
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} check
 */
function isTighterThanShown(response, check) {
  const shown = {
    remaining: Number(response.get(REMAINING) ?? Infinity),
    reset: Number(response.get(RESET) ?? 0),
  };
  const own = { remaining: Number(check[REMAINING]), reset: Number(check[RESET] ?? 0) };
  return Number.isNaN(shown.remaining) || isTighter(own, shown);
}

exports.addHeaders = addHeaders;
exports.addHeadersToRefusal = addHeadersToRefusal;
exports.setDenialHeaders = setDenialHeaders;
