const { onAbort } = require("./abort.js");
const { Denied, Unreachable, warn } = require("./errors.js");
const { refund, take, waitInQueue } = require("./take.js");

/** @import { ServerResponse } from "node:http" */
/** @import * as api from "../types/index.js" */

/**
 * A response of node:http or Express, or a reply of Fastify, which has the former in raw.
 * @typedef {ServerResponse & {raw?: ServerResponse, locals?: {decision?: object}, send?(body: string): void}} Response
 */

/**
 * @template Request
 * @param {import("./sidecar.js").Sidecar} sidecar
 * @param {api.OfRequest<Request, api.Charge | readonly api.Charge[]>} chargeOf
 * @param {api.MiddlewareOptions} [options]
 */
function limitMiddleware(sidecar, chargeOf, options) {
  return middlewareOf(chargeOf, options, async (charge, response, serve) => {
    const raw = response.raw ?? response;
    const decision = await take(sidecar, charge);
    if (decision.answer.delay > 0) await waitInQueue(decision, endOf(raw));
    if (raw.headersSent) return refund(decision); // a timeout has answered meanwhile
    for (const [name, value] of Object.entries(decision.headers)) raw.appendHeader(name, value);
    response.locals = Object.assign(response.locals ?? {}, { decision });
    serve();
  });
}

/**
 * @template Request
 * @param {import("./shoal.js").Shoal} shoal
 * @param {api.OfRequest<Request, api.SlotOptions>} slotOf
 * @param {api.MiddlewareOptions} [options]
 */
function slotMiddleware(shoal, slotOf, options) {
  return middlewareOf(slotOf, options, async (slot, response, serve) => {
    const signal = endOf(response.raw ?? response);
    /** @returns {Promise<void>} */
    const serveToTheEnd = () =>
      new Promise((resolve) => {
        onAbort(signal, resolve);
        serve();
      });
    await shoal.withSlot({ ...slot, signal }, serveToTheEnd, options);
  });
}

/**
 * Returns a middleware around admit, which calls serve or fails. It returns no promise, or Fastify
 * would go on when that resolves.
 * @template Request, Demand
 * @param {api.OfRequest<Request, Demand>} demandOf
 * @param {api.MiddlewareOptions | undefined} options
 * @param {(demand: Demand, response: Response, serve: () => void) => Promise<void>} admit
 * @returns {api.Middleware<Request>}
 */
function middlewareOf(demandOf, { failOpen = false } = {}, admit) {
  let isFailingOpen = false;
  return (request, response, next) => {
    const serve = () => {
      isFailingOpen = false;
      next();
    };
    const run = async () => {
      const demand = await demandOf(request);
      if (demand === null) return next();
      await admit(demand, response, serve);
    };
    run().catch((error) => {
      if (hasEnded(response.raw ?? response)) return; // nobody is left to tell
      if (error instanceof Denied) return deny(response, error);
      // Frameworks would take an error such as undefined for a success.
      if (!(failOpen && error instanceof Unreachable)) return next(error || new Error(`${error}`));
      if (!isFailingOpen) warn("serving requests without a limit", error);
      isFailingOpen = true;
      response.locals ??= {};
      response.locals.decision ??= { answer: {}, headers: {}, settle: async () => {} };
      next();
    });
  };
}

/**
 * @param {Response} response
 * @param {Denied} denied
 */
function deny(response, { headers }) {
  const raw = response.raw ?? response;
  if (raw.headersSent) return;
  raw.statusCode = 429;
  raw.setHeader("content-type", "text/plain; charset=utf-8");
  for (const [name, value] of Object.entries(headers)) raw.setHeader(name, value);
  // Fastify's send adds the headers of other hooks, such as those for CORS.
  if (response.send) response.send("Too many requests\n");
  else raw.end("Too many requests\n");
}

/**
 * Returns a signal that aborts when a response has ended, or its client has hung up.
 * @param {ServerResponse} response
 */
function endOf(response) {
  const reason = "the response has ended"; // the default is an error, which is slow to make
  if (hasEnded(response)) return AbortSignal.abort(reason);
  const controller = new AbortController();
  const { socket } = response.req; // a pipelined response that hasn't begun never emits close
  const end = () => {
    socket.off("close", end);
    controller.abort(reason);
  };
  response.once("close", end);
  socket.once("close", end);
  return controller.signal;
}

/** @param {ServerResponse} response */
function hasEnded(response) {
  return response.writableEnded || response.destroyed || response.req.socket.destroyed;
}

exports.limitMiddleware = limitMiddleware;
exports.slotMiddleware = slotMiddleware;
