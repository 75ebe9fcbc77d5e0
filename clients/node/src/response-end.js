/** @import { ServerResponse } from "node:http" */

/**
 * Reports whether a response of node:http has ended, or its client has hung up.
 * @param {ServerResponse} response
 */
function hasEnded(response) {
  return Boolean(response.writableEnded || response.destroyed || socketOf(response)?.destroyed);
}

/**
 * Calls action once, when a response has been sent or its client hangs up. Check hasEnded first: if
 * either has happened already, action may never run.
 * @param {ServerResponse} response
 * @param {() => void} action
 */
function onEnd(response, action) {
  response.once("close", action);
  if (response.socket) return;
  // A response without a socket is queued behind an earlier response on its connection (HTTP
  // pipelining). If the client hangs up meanwhile, Node.js never emits close on the queued
  // response, and whatever writes to it would wait forever. So close it when the connection closes.
  const socket = socketOf(response);
  const close = () => {
    const isStillOpen = response.listeners("close").includes(action);
    if (isStillOpen) response.destroy().emit("close");
  };
  socket?.once("close", close);
  response.once("socket", () => socket?.off("close", close));
}

/**
 * Returns the connection's socket. request.socket is null once a reader has abandoned the request's
 * body, as `break` in `for await` does; the response then still has the socket.
 * @param {ServerResponse} response
 * @returns {ServerResponse["socket"]}
 */
function socketOf(response) {
  return response.req.socket ?? response.socket;
}

exports.hasEnded = hasEnded;
exports.onEnd = onEnd;
