import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { compress } from "hono/compress";
import { cors } from "hono/cors";
import { secureHeaders } from "hono/secure-headers";
import * as routes from "./common.mjs";

const { by, isBetween, shoal } = routes;

const ok = (c) => c.text("OK");
const after = (step) => (c) => step(c).then(() => ok(c));
const stream = (c) => c.body(ReadableStream.from(routes.lines(c)));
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
app.get("/stream", ...hold(by("two"), stream));
app.get("/fail", ...hold(by("two"), routes.fail));
app.get("/uncaught", after(routes.take));
app.get("/caught", after(routes.takeOrFail));
serve({ fetch: app.fetch, port: routes.port, hostname: "127.0.0.1" });
