// Follows the manual's code for a framework, and a file that defines server.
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

if (!server.listening) await once(server, "listening");
const get = (path, signal) => fetch(`http://127.0.0.1:${server.address().port}${path}`, { signal });
const client = { key: "127.0.0.1" }; // both the address and the user
const used = async (rule) => (await shoal.call("/usage", { rule, ...client })).limits[0].used;
async function awaitSlots(want) {
  for (let i = 0; i < 3000 && (await used("exports")) !== want; i++) await sleep(10);
  assert.equal(await used("exports"), want);
}
function assertDenied(response) {
  assert.equal(response.status, 429);
  assert.ok(response.headers.get("retry-after") >= 1 && response.headers.has("ratelimit"));
}

for (const rule of ["address", "api", "downloads"]) await shoal.call("/reset", { rule, ...client });
const hangUp = new AbortController();
const [whole, cut] = [await get("/export"), await get("/export", hangUp.signal)];
assert.deepEqual([whole.status, cut.status], [200, 200]);
assert.match(whole.headers.get("ratelimit"), /r=499/);
assertDenied(await get("/export"));
assert.equal(await used("downloads"), 2, "a request without a slot pays no quota");
hangUp.abort();
await assert.rejects(cut.text());
const rows = setInterval(() => streams[1].write("a row"), 10); // a reader notices only at its next one
await awaitSlots(1);
clearInterval(rows);
streams[0].end(", end");
assert.equal(await whole.text(), "begin, end");
await awaitSlots(0);
assert.equal(streams.length, 2);

if (settledRule) {
  assert.equal(await (await get("/settle")).text(), "settled");
  assert.equal(await used(settledRule), 3 + 10);
}

if (typeof app !== "undefined" && app.inject) {
  const injected = app.inject("/export"); // how Fastify's users test, without a socket
  const response = injected.then((response) => response.body);
  while (streams.length < 3) await sleep(10);
  streams[2].end();
  assert.equal(await response, "begin");
  await awaitSlots(0);
}

await shoal.take({ rule: "downloads", ...client, cost: 500 - (await used("downloads")) });
assertDenied(await get("/export"));
assert.equal((await get("/health")).status, 200);
await awaitSlots(0);

server.close().closeAllConnections();
