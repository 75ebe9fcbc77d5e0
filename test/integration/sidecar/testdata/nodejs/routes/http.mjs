import { createServer } from "node:http";
import { pipeline } from "node:stream/promises";
import * as routes from "./common.mjs";

const { by, shoal } = routes;

const ok = (_request, response) => response.end("OK");
const after = (step) => (request, response) => step(request).then(() => ok(request, response));
const onDenied = (denied, _request, response) => response.end(routes.refusal(denied));
const exempt = () => null;

const handlers = new Map([
  ["/limited", shoal.limit(by("three"), ok)],
  ["/nested/limited", shoal.limit(by("three"), ok)],
  ["/own", shoal.limit(by("three"), ok, { onDenied })],
  ["/twice", shoal.limit(by("ten"), shoal.limit(by("three"), ok))],
  ["/work", shoal.hold(by("two"), after(routes.work))],
  ["/queued", shoal.hold(routes.patiently, after(routes.work))],
  [
    "/stream",
    shoal.hold(by("two"), (request, response) => pipeline(routes.lines(request), response)),
  ],
  ["/fail", shoal.hold(by("two"), routes.fail)],
  ["/uncaught", shoal.limit(exempt, after(routes.take))],
  ["/caught", shoal.limit(exempt, after(routes.takeOrFail))],
]);

createServer((request, response) => {
  const handler = handlers.get(request.url.split("?")[0]);
  if (handler) handler(request, response);
  else response.writeHead(404).end();
}).listen(routes.port, "127.0.0.1");
