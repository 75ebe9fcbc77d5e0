/** @import { ServerResponse } from "node:http" */

/**
 * Reports whether a response of node:http has ended, or its client has hung up.
 * @param {ServerResponse} response
 */
function hasEnded(response) {
  return Boolean(response.writableEnded || response.destroyed || socketOf(response)?.destroyed);
}

/**
 * Calls action once, when a response has been sent or its client hangs up. Neither must have happened.
 * @param {ServerResponse} response
 * @param {() => void} action
 */
function onEnd(response, action) {
  response.once("close", action);
  if (response.socket) return;
  // The response is pipelined behind another. If its client hangs up before its turn, Node.js never
  // closes it, and whatever writes to it would wait for good.
  const socket = socketOf(response);
  const close = () => {
    const isStillOpen = response.listeners("close").includes(action);
    if (isStillOpen) response.destroy().emit("close");
  };
  socket?.once("close", close);
  response.once("socket", () => socket?.off("close", close));
}

/**
 * A request loses its socket if a reader abandons its body, as `break` in `for await` does.
 * @param {ServerResponse} response
 * @returns {ServerResponse["socket"]}
 */
function socketOf(response) {
  return response.req.socket ?? response.socket;
}

exports.hasEnded = hasEnded;
exports.onEnd = onEnd;
