const { after, cancel } = require("./time.js");

// In seconds; longer than a call's default timeout, so a slow upgrade isn't given up while calls
// wait for it.
const UPGRADE_TIMEOUT = 30;

/**
 * Opens a connection, and upgrades it to a stream. After any failure it resolves to undefined,
 * without the error. The Transport then tries again or falls back to plain HTTP, which either
 * works, or gives each caller its own error. The socket doesn't keep the process from exiting.
 * @param {import("./endpoint.js").Endpoint} endpoint
 * @returns {Promise<import("node:net").Socket | undefined>}
 */
function upgrade(endpoint) {
  return new Promise((resolve) => {
    const headers = { Connection: "Upgrade", Upgrade: "shoal" };
    const request = endpoint.post("/stream", endpoint.newAgent(), headers);
    const giveUp = () => {
      cancel(timer);
      request.destroy();
      resolve(undefined);
    };
    const timer = after(UPGRADE_TIMEOUT, giveUp).unref();
    request.on("socket", (socket) => socket.unref());
    request.on("response", giveUp).on("error", giveUp);
    request.on("upgrade", (_, socket, head) => {
      cancel(timer);
      socket.unshift(head);
      resolve(socket);
    });
    request.end();
  });
}

exports.upgrade = upgrade;
