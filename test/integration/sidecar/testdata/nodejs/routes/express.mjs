import { once } from "node:events";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import compression from "compression";
import * as routes from "./common.mjs";

const { by, isBetween, shoal } = routes;
const { default: express } = await import(process.env.EXPRESS);

const ok = (_request, response) => response.send("OK");
const after = (step) => (request, response, next) =>
  step(request).then(() => ok(request, response), next);
const stream = (request, response) => pipeline(Readable.from(routes.lines(request)), response);
async function writeWithPauses(request, response) {
  request.headers["accept-encoding"] = "gzip";
  const write = () => response.write("a".repeat(100_000)) || once(response, "drain");
  response.type("text");
  await write();
  await routes.work(request);
  for (let i = 0; i < 3; i++) await write();
  response.end();
}
function flush(_request, response, next) {
  response.flushHeaders();
  next();
}
const onDenied = (denied, _request, response) => response.send(routes.refusal(denied));

// Between middleware, the handlers have no promise that a limit could see.
const limit = isBetween
  ? (chargeOf, handler, options) => [shoal.middleware(chargeOf, options), compression(), handler]
  : shoal.limit.bind(shoal);
const hold = isBetween
  ? (slotOf, handler) => [shoal.slotMiddleware(slotOf), compression(), caught(handler)]
  : shoal.hold.bind(shoal);
const caught = (handler) => (request, response, next) => {
  handler(request, response, next).catch(next);
};

const app = express();
if (isBetween) app.use(compression(), express.json());
app.get("/limited", limit(by("three"), ok));
app.use("/nested", express().get("/limited", limit(by("three"), ok)));
app.get("/own", limit(by("three"), ok, { onDenied }));
app.get("/twice", limit(by("ten"), limit(by("three"), ok)));
app.get("/work", hold(by("two"), after(routes.work)));
app.get("/queued", hold(routes.patiently, after(routes.work)));
app.get("/stream", hold(by("two"), stream));
app.get("/fail", hold(by("two"), routes.fail));
app.get("/uncaught", after(routes.take));
app.get("/caught", after(routes.takeOrFail));
app.get(
  "/flushed",
  flush,
  limit(by("three"), (_request, response) => response.end("OK")),
);
app.get("/drain", compression(), hold(by("two"), writeWithPauses));
(isBetween ? express().use("/shop", app) : app).listen(routes.port, "127.0.0.1");
