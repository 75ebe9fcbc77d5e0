const { warn } = require("./errors.js");

/** Loopback, private and link-local addresses, and 100.64.0.0/10. */
const NOT_PUBLIC =
  /^(10\.|127\.|169\.254\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|::1$|f[cd]\w\w:|fe[89ab]\w:)/i;

const REMEDY = 'see "Behind nginx or HAProxy" in Shoal\'s docs/other-languages.md';

/** Notices an application that counts by address, but doesn't trust the proxy in front of it. */
class AddressCheck {
  #hasWarned = false;

  /**
   * @param {import("../types/index.js").Subject} subject
   * @param {import("./route.js").Exchange} exchange
   */
  check(subject, exchange) {
    if (typeof subject.address === "string") {
      this.#checkProxy(subject.address, exchange);
    } else if (countsOnlyByAddress(subject)) {
      throw new TypeError(`the request has no address, as on a Unix socket; ${REMEDY}`);
    }
  }

  /**
   * @param {string} address
   * @param {import("./route.js").Exchange} exchange
   */
  #checkProxy(address, exchange) {
    if (this.#hasWarned) return;
    const peer = address.replace(/^::ffff:/, "");
    // Any client can send the header, so one from the internet says nothing about a proxy.
    if (!NOT_PUBLIC.test(peer)) return;
    const forwarded = exchange.forwardedFor();
    if (!forwarded || forwarded.includes(peer)) return;
    this.#hasWarned = true;
    warn(`the proxy at ${peer} isn't trusted, so all its clients share one bucket`, REMEDY);
  }
}

/** @param {import("../types/index.js").Subject} subject */
function countsOnlyByAddress(subject) {
  return "address" in subject && !("key" in subject) && !("authorization" in subject);
}

exports.AddressCheck = AddressCheck;
