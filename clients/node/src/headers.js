// The headers of a request with several checks. RateLimit and RateLimit-Policy are lists, but the
// X-RateLimit-* headers describe one limit: that which has denied, or else the tightest.

/**
 * The headers of a response, with the methods of Headers.
 * @typedef {object} ResponseHeaders
 * @property {(name: string) => unknown} get
 * @property {(name: string, value: string) => unknown} append
 * @property {(name: string) => unknown} delete
 */

/** @typedef {Record<string, string>} CheckHeaders Those of a decision or a denial, in lower case. */

const REMAINING = "x-ratelimit-remaining";
const RESET = "x-ratelimit-reset";
const OF_ONE_LIMIT = ["x-ratelimit-limit", REMAINING, RESET];

/**
 * Adds the headers of a check that has allowed the request.
 * @param {ResponseHeaders} response
 * @param {CheckHeaders} check
 */
function addHeaders(response, check) {
  const isTightest = REMAINING in check && !hasTighterLimit(response, check);
  if (isTightest) for (const name of OF_ONE_LIMIT) response.delete(name);
  for (const name in check) {
    if (isTightest || !OF_ONE_LIMIT.includes(name)) response.append(name, check[name]);
  }
}

/**
 * Adds them to the refusal of an inner limit, which needs no other numbers.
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
function hasTighterLimit(response, check) {
  const remaining = Number(response.get(REMAINING) ?? Infinity);
  if (remaining !== Number(check[REMAINING])) return remaining < Number(check[REMAINING]);
  return Number(response.get(RESET) ?? 0) >= Number(check[RESET] ?? 0);
}

exports.addHeaders = addHeaders;
exports.addHeadersToRefusal = addHeadersToRefusal;
exports.setDenialHeaders = setDenialHeaders;
