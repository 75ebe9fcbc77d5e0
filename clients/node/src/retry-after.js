const { clamp } = require("./time.js");

/** @type {typeof import("../types/index.js").retryAfter} */
const retryAfter = (header) => {
  const text = (header ?? "").trim();
  const seconds = /^[a-z]/i.test(text) ? (Date.parse(text) - Date.now()) / 1000 : Number(text);
  return clamp(seconds || 0, 1, 60); // NaN if it is malformed
};

exports.retryAfter = retryAfter;
