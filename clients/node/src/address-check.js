const { BlockList, isIPv6 } = require("node:net");
const { warn } = require("./errors.js");

/** Loopback, private and link-local addresses, and 100.64.0.0/10. */
const NOT_PUBLIC = new BlockList();
NOT_PUBLIC.addSubnet("10.0.0.0", 8);
NOT_PUBLIC.addSubnet("100.64.0.0", 10);
NOT_PUBLIC.addSubnet("127.0.0.0", 8);
NOT_PUBLIC.addSubnet("169.254.0.0", 16);
NOT_PUBLIC.addSubnet("172.16.0.0", 12);
NOT_PUBLIC.addSubnet("192.168.0.0", 16);
NOT_PUBLIC.addSubnet("::1", 128, "ipv6");
NOT_PUBLIC.addSubnet("fc00::", 7, "ipv6");
NOT_PUBLIC.addSubnet("fe80::", 10, "ipv6");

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
      const advice = exchange.noAddressAdvice ?? `as on a Unix socket; ${REMEDY}`;
      throw new TypeError(`the request has no address, ${advice}`);
    }
  }

  /**
   * @param {string} address
   * @param {import("./route.js").Exchange} exchange
   */
  #checkProxy(address, exchange) {
    if (this.#hasWarned) return;
    const peer = address.replace(/^::ffff:/, "");
    const forwarded = exchange.forwardedFor();
    // If the counted address is in the header, the application has taken it from there.
    if (!forwarded || forwarded.includes(peer)) return;
    // Any client can send X-Forwarded-For. So the header suggests a proxy only if the peer has a
    // private address, as a proxy in the application's own network would.
    if (!NOT_PUBLIC.check(peer, isIPv6(peer) ? "ipv6" : "ipv4")) return;
    this.#hasWarned = true;
    warn(`the proxy at ${peer} isn't trusted, so all its clients share one bucket`, REMEDY);
  }
}

/** @param {import("../types/index.js").Subject} subject */
function countsOnlyByAddress(subject) {
  return "address" in subject && !("key" in subject) && !("authorization" in subject);
}

exports.AddressCheck = AddressCheck;
