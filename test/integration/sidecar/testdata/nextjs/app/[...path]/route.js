import * as routes from "../../common.mjs"; // a copy of that in testdata/nodejs/routes

const { by, shoal } = routes;

const ok = () => new Response("OK");
const after = (step) => (request) => step(request).then(ok);
const stream = (request) => new Response(ReadableStream.from(routes.lines(request)));
const onDenied = (denied) => new Response(routes.refusal(denied));
const exempt = () => null;

const handlers = new Map([
  ["limited", shoal.limit(by("three"), ok)],
  ["nested/limited", shoal.limit(by("three"), ok)],
  ["own", shoal.limit(by("three"), ok, { onDenied })],
  ["twice", shoal.limit(by("ten"), shoal.limit(by("three"), ok))],
  ["work", shoal.hold(by("two"), after(routes.work))],
  ["queued", shoal.hold(routes.patiently, after(routes.work))],
  ["stream", shoal.hold(by("two"), stream)],
  ["fail", shoal.hold(by("two"), routes.fail)],
  ["uncaught", shoal.limit(exempt, after(routes.take))],
  ["caught", shoal.limit(exempt, after(routes.takeOrFail))],
]);

export async function GET(request, context) {
  const handler = handlers.get((await context.params).path.join("/"));
  return handler ? handler(request, context) : new Response(null, { status: 404 });
}
