// Follows the manual's code for Express, and its gateway to a language model.
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

export function authenticate(request, _response, next) {
  request.user = { id: request.get("user") };
  next();
}

const pauses = [];
/** Writes 10 tokens, pauses, and goes on with another 10 and its own count. */
export async function* streamModel(prompt) {
  if (prompt === "fail") throw new Error("the provider is down");
  yield { text: "a".repeat(40) };
  await new Promise((resume) => pauses.push(resume));
  yield { text: "b".repeat(40) };
  yield { text: "", usage: { total_tokens: 1234 } };
}

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
const url = `http://127.0.0.1:${server.address().port}/chat`;
const ask = (user, body, signal) => fetch(url, { method: "POST", headers: { user }, body, signal });
const used = async (rule, key) => (await shoal.call("/usage", { rule, key })).limits[0].used;
async function until(isReached) {
  for (let i = 0; i < 3000 && !(await isReached()); i++) await sleep(10);
  assert.ok(await isReached(), `${isReached}`);
}
await shoal.call("/reset", { rule: "address", address: "127.0.0.1" });

const [prompt, hangUp] = ["p".repeat(400), new AbortController()];
const whole = await ask("ann", prompt);
const closed = once(server, "request").then(([, response]) => once(response, "close"));
await ask("ann", prompt, hangUp.signal);
hangUp.abort();
await closed;
assert.equal((await ask("ann", prompt)).status, 429, "a hang-up frees no slot");
assert.equal(await used("tokens", "ann"), 2 * 600, "a refusal costs nothing");
for (const resume of pauses) resume();
assert.equal((await whole.text()).length, 80);
await until(async () => (await used("chats", "ann")) === 0);
assert.equal(await used("tokens", "ann"), 1234 + 120);

assert.equal((await ask("bob", "fail")).status, 500);
assert.equal(await used("tokens", "bob"), 0);
await shoal.take({ rule: "tokens", key: "bob", cost: 99_900 });
assert.equal((await ask("bob", prompt)).status, 429);
await until(async () => (await used("chats", "bob")) === 0);

server.close().closeAllConnections();
