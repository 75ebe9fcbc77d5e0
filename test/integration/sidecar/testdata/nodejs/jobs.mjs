// Follows the manual's code for jobs, providers and models.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const running = [];
export const writeExport = () => new Promise((finish) => running.push(finish));
const impatient = new AbortController();
const jobs = [runExport(42), runExport(42)];
while (running.length < 2) await sleep(10);
const third = runExport("42", impatient.signal);
await sleep(100);
impatient.abort();
await assert.rejects(third, { name: "AbortError" });
for (const finish of running) finish("done");
assert.deepEqual([await Promise.all(jobs), running.length], [["done", "done"], 2]);

const arrivals = [];
const provider = createServer((_, response) => {
  const isFirst = arrivals.push(performance.now()) === 1;
  response.writeHead(isFirst ? 429 : 200, { "Retry-After": "1" }).end("text");
});
await once(provider.listen(0, "127.0.0.1"), "listening");
const call = () => callProvider("account", `http://127.0.0.1:${provider.address().port}`);
assert.equal(await call(), "text");
assert.ok(arrivals[1] - arrivals[0] > 990, "a 429 pauses the calls");
const start = performance.now();
await Promise.all(Array.from({ length: 11 }, call));
assert.ok(arrivals.at(-1) - start > 520, "the calls are paced");
provider.close().closeAllConnections();

const tokens = async () =>
  (await shoal.call("/usage", { rule: "model tokens", key: "m" })).limits[0].used;
export async function ask() {
  assert.equal(await tokens(), 502);
  return { usage: { total_tokens: 1234 } };
}
await askModel("m", "Hello");
assert.equal(await tokens(), 1234);
