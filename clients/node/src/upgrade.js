const { after, cancel } = require("./time.js");

const UPGRADE_TIMEOUT = 30; // outlasts the calls that wait for it

/**
 * Opens a connection for a stream. It resolves to undefined after any failure, because plain HTTP
 * then either works or tells each caller what is wrong. The connection keeps no process alive.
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
