const http = require("node:http");
const https = require("node:https");

/**
 * A connection isn't reused after so many seconds of quiet. A proxy may have ended it while this
 * process was frozen, as on AWS Lambda, and a call that is lost on it can't be repeated.
 */
const IDLE_TIMEOUT = 2;

/** The address of a sidecar, and the token for it. */
class Endpoint {
  #url;
  #protocol;
  #headers;

  /**
   * @param {string} url It may have a path, such as /shoal.
   * @param {string} token
   */
  constructor(url, token) {
    this.#url = url.trim().replace(/\/+$/, "");
    if (!/^https?:\/\//.test(this.#url) || !URL.canParse(this.#url)) {
      throw new TypeError(`Shoal's URL is "${url}"; write it like http://127.0.0.1:7480`);
    }
    this.#protocol = this.#url.startsWith("https:") ? https : http;
    this.#headers = { "Content-Type": "application/json", "Shoal-Token": token.trim() };
    http.validateHeaderValue("Shoal-Token", token.trim());
    this.origin = new URL(this.#url).origin;
  }

  /**
   * The global agent, like fetch, would follow the application's settings for proxies and pools.
   * @param {http.AgentOptions} [options]
   */
  newAgent(options) {
    return new this.#protocol.Agent(options);
  }

  /**
   * @param {string} path
   * @param {http.Agent} agent
   * @param {Record<string, string>} [headers]
   */
  post(path, agent, headers) {
    const options = { method: "POST", agent, headers: { ...this.#headers, ...headers } };
    return this.#protocol.request(this.#url + path, options);
  }
}

exports.Endpoint = Endpoint;
exports.IDLE_TIMEOUT = IDLE_TIMEOUT;
