import { serve, upgradeWebSocket } from "@hono/node-server";
import { Hono } from "hono";
import { compress } from "hono/compress";
import { cors } from "hono/cors";
import { requestId } from "hono/request-id";
import { secureHeaders } from "hono/secure-headers";
import { stream as streamFromCallback } from "hono/streaming";
import { WebSocketServer } from "ws";
import * as routes from "./common.mjs";

const { by, isBetween, shoal } = routes;

const ok = (c) => c.text("OK");
const after = (step) => (c) => step(c).then(() => ok(c));
// The manual's two ways to stream.
const generate = (c) => c.body(ReadableStream.from(routes.lines(c)));
const callBack = (c) =>
  streamFromCallback(c, async (stream) => {
    const controller = new AbortController();
    stream.onAbort(() => controller.abort());
    await stream.write("first\n");
    await routes.work(c, controller.signal);
    await stream.write("last\n");
  });
const onDenied = (denied, c) => c.text(routes.refusal(denied));

const limit = (chargeOf, handler, options) =>
  isBetween
    ? [shoal.middleware(chargeOf, options), secureHeaders(), handler]
    : [shoal.limit(chargeOf, handler, options)];
const hold = (slotOf, handler) =>
  isBetween
    ? [shoal.slotMiddleware(slotOf), secureHeaders(), handler]
    : [shoal.hold(slotOf, handler)];

const app = new Hono().basePath(isBetween ? "/shop" : "/");
app.use(requestId());
if (isBetween) {
  app.onError((_error, c) => c.text("our own page", 500));
  app.use(
    cors(),
    compress(),
    shoal.middleware(() => null),
  );
}
app.get("/limited", ...limit(by("three"), ok));
app.route("/nested", new Hono().get("/limited", ...limit(by("three"), ok)));
app.get("/own", ...limit(by("three"), ok, { onDenied }));
app.get("/twice", shoal.middleware(by("ten")), ...limit(by("three"), ok));
app.get("/work", ...hold(by("two"), after(routes.work)));
app.get("/queued", ...hold(routes.patiently, after(routes.work)));
app.get("/stream", ...hold(by("two"), isBetween ? callBack : generate));
app.get("/fail", ...hold(by("two"), routes.fail));
app.get("/uncaught", after(routes.take));
app.get("/caught", after(routes.takeOrFail));
app.get(
  "/socket",
  shoal.middleware(by("ten")),
  ...hold(
    by("two"),
    upgradeWebSocket(() => ({})),
  ),
);
const websocket = { server: new WebSocketServer({ noServer: true }) };
serve({ fetch: app.fetch, port: routes.port, hostname: "127.0.0.1", websocket });
