// Follows the manual's code for Express or Fastify, which defines shoal and app.
import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

const streams = [];
export function openExport() {
  streams.push(new PassThrough());
  streams.at(-1).write("begin");
  return streams.at(-1);
}

const isFastify = "addHook" in app;
app.get("/settle", async (_, response) => {
  await response.locals.decision.settle(10);
  return response.send("settled");
});
app.get("/uncaught", (_request, _response, next) => {
  const denial = shoal
    .take({ rule: "api", key: "spent", cost: 100 })
    .then(() => shoal.take({ rule: "api", key: "spent", cost: 100 }));
  return isFastify ? denial : denial.catch(next);
});

const server = isFastify ? app.server : app.listen(0, "127.0.0.1");
await (isFastify ? app.listen({ port: 0, host: "127.0.0.1" }) : once(server, "listening"));
const get = (path, signal) => fetch(`http://127.0.0.1:${server.address().port}${path}`, { signal });
const client = { address: "127.0.0.1" };
const used = async (rule) => (await shoal.call("/usage", { rule, ...client })).limits[0].used;
async function awaitSlots(want) {
  for (let i = 0; i < 3000 && (await used("exports")) !== want; i++) await sleep(10);
  assert.equal(await used("exports"), want);
}
function assertDenied(response) {
  assert.equal(response.status, 429);
  assert.ok(response.headers.get("retry-after") >= 1 && response.headers.has("ratelimit"));
}

const hangUp = new AbortController();
const [whole, cut] = [await get("/export"), await get("/export", hangUp.signal)];
assert.deepEqual([whole.status, cut.status], [200, 200]);
assert.match(whole.headers.get("ratelimit"), /r=99/);
assertDenied(await get("/export"));
hangUp.abort();
await awaitSlots(1);
streams[0].end(", end");
assert.equal(await whole.text(), "begin, end");
await awaitSlots(0);
assert.equal(streams.length, 2);

assert.equal(await (await get("/settle")).text(), "settled");
assert.equal(await used("api"), 3 + 10);
assertDenied(await get("/uncaught"));

if (isFastify) {
  const injected = app.inject("/export"); // how its users test, without a socket
  const response = injected.then((response) => response.body);
  while (streams.length < 3) await sleep(10);
  streams[2].end();
  assert.equal(await response, "begin");
  await awaitSlots(0);
}

await shoal.take({ rule: "api", ...client, cost: 100 - (await used("api")) });
assertDenied(await get("/export"));
await awaitSlots(0);

for (const key of ["127.0.0.1", "spent"]) await shoal.call("/reset", { rule: "api", key });
server.close().closeAllConnections();
