const http = require("node:http");
const https = require("node:https");

/**
 * A connection that has been idle for this many seconds isn't reused. A proxy may have closed it
 * unnoticed while this process was frozen, as on AWS Lambda. A call sent on it would then fail, and
 * couldn't be repeated, because the client can't know whether the sidecar has charged it.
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
   * Returns a private agent. Node.js's global agent and fetch would follow the application's
   * settings, and so might send calls through an outbound proxy, or cap their connections.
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
