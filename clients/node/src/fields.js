const { inspect } = require("node:util");

/** @typedef {Record<string, unknown>} Fields The fields of a call's JSON body. */

/**
 * Returns a copy of a caller's fields, in the form that the JSON API takes. The sidecar checks them,
 * and names a field that is wrong.
 * @param {object} given
 */
function fieldsOf(given) {
  if (typeof given !== "object" || given === null) {
    throw new TypeError(
      `got ${inspect(given)}; give an object such as { rule: "api", key: "alice" }`,
    );
  }
  /** @type {Fields} */
  const fields = { ...given };
  if (Number.isFinite(fields.key) || typeof fields.key === "bigint") fields.key = `${fields.key}`;
  if ("cost" in fields) fields.cost = costOf(fields.cost);
  return fields;
}

/** @param {unknown} cost */
function costOf(cost) {
  // JSON would omit an undefined cost, so a failed lookup such as costs[route] would be charged the
  // default of 1. The sidecar rejects null instead.
  if (cost === undefined) return null;
  if (typeof cost === "bigint") return Number(cost);
  return typeof cost === "number" && cost > 0 ? Math.ceil(cost) : cost;
}

/**
 * Returns the same as `{ ...fields, ...more }`. On Node.js 20, that syntax is several times slower.
 * @param {Fields} fields
 * @param {Fields} more
 */
function merge(fields, more) {
  return Object.assign({}, fields, more);
}

/**
 * Returns the body of a call that takes one charge or a list.
 * @param {Fields[]} charges
 */
function bodyOf(charges) {
  return charges.length === 1 ? charges[0] : { charges };
}

exports.bodyOf = bodyOf;
exports.costOf = costOf;
exports.fieldsOf = fieldsOf;
exports.merge = merge;
