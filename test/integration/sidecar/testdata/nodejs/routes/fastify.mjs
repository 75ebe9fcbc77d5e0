import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import websocket from "@fastify/websocket";
import fastify from "fastify";
import * as routes from "./common.mjs";

const { by, isBetween, shoal } = routes;

const ok = () => "OK";
const after = (step) => (request) => step(request).then(ok);
const stream = async (request) => Readable.from(routes.lines(request));
// Fastify's two ways to answer from a callback.
const workInCallback = (request, reply) => {
  routes.work(request).then(() => reply.send("OK"));
};
const workBehindReply = async (request, reply) => {
  workInCallback(request, reply);
  return reply;
};

const app = fastify();
await app.register(websocket);
if (isBetween) {
  for (const hook of ["onRequest", "preHandler", "onSend"]) app.addHook(hook, () => nextTurn());
}

const limited = (rule, options) =>
  isBetween
    ? { onRequest: shoal.middleware(by(rule), options), handler: ok }
    : { handler: shoal.limit(by(rule), ok, options) };

app.get("/limited", limited("three"));
app.register(async (nested) => nested.get("/limited", limited("three")), { prefix: "/nested" });
app.get("/own", limited("three", { onDenied: routes.refusal }));
app.get(
  "/twice",
  { preHandler: shoal.middleware(by("ten")) },
  shoal.limit(by("three"), () => null),
);
app.get("/work", shoal.hold(by("two"), isBetween ? workBehindReply : after(routes.work)));
app.get("/queued", shoal.hold(routes.patiently, workInCallback));
app.get("/stream", shoal.hold(by("two"), stream));
app.get("/fail", shoal.hold(by("two"), routes.fail));
app.get("/uncaught", after(routes.take));
app.get("/caught", after(routes.takeOrFail));
const preHandler = [shoal.middleware(by("ten")), shoal.slotMiddleware(by("two"))];
app.get("/socket", { websocket: true, preHandler }, () => {});
await app.listen({ port: routes.port, host: "127.0.0.1" });
