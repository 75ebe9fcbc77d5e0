import assert from "node:assert/strict";
import { test } from "node:test";
import { Denied, Shoal, Unreachable } from "shoal-ratelimit";
import { FakeShoal } from "shoal-ratelimit/testing";
import { newKey } from "./fixtures.mjs";

test("the fake records calls", async () => {
  const shoal = new FakeShoal();
  const decision = await shoal.take([
    { rule: "api", key: 7 },
    { rule: "rows", address: "testclient", cost: 10 },
  ]);
  await decision.settle([1, 4]);
  assert.equal(await shoal.withSlot({ rule: "one", key: "k" }, () => "result"), "result");
  assert.deepEqual(shoal.calls, [
    { path: "/take", rule: "api", key: "7" },
    { path: "/take", rule: "rows", address: "testclient", cost: 10 },
    { path: "/settle", rule: "api", key: "7", cost: 1 },
    { path: "/settle", rule: "rows", address: "testclient", cost: 4 },
    { path: "/acquire", rule: "one", key: "k", ttl: 10 },
    { path: "/release", rule: "one", key: "k" },
  ]);
});

test("the fake's answers have the fields of real ones", async () => {
  const answersOf = async (shoal) => {
    const subject = { rule: "api", key: newKey() };
    const usage = await shoal.call("/usage", subject);
    const quota = await shoal.call("/quota", { ...subject, rule: "quota" });
    return [(await shoal.take(subject)).answer, usage, usage.limits[0], quota];
  };
  const fakes = await answersOf(new FakeShoal());
  for (const [i, real] of (await answersOf(new Shoal())).entries()) {
    for (const name of Object.keys(real))
      assert.equal(typeof fakes[i][name], typeof real[name], name);
  }
});

test("the fake says which rule and limit have denied", async () => {
  const shoal = new FakeShoal();
  shoal.deny("rows", { key: "10.0.0.1", limit: "monthly" });
  const rows = { rule: "rows", key: "k", address: "10.0.0.1" };
  for (const charge of [rows, [{ rule: "api", key: "k" }, rows]]) {
    await assert.rejects(shoal.take(charge), { rule: "rows", limit: "monthly" });
  }
});

test("the fake serves a route", async () => {
  const shoal = new FakeShoal();
  const charges = () => ["api", "rows"].map((rule) => ({ rule, key: "k" }));
  const limited = shoal.limit(charges, async (request) => {
    await request.decisions.rows.settle(7);
    return new Response();
  });
  const route = shoal.hold(() => ({ rule: "one", key: "k", wait: Infinity }), limited);
  assert.equal((await route(new Request("http://app"))).status, 200);
  assert.deepEqual(shoal.calls[3], { path: "/settle", rule: "rows", key: "k", cost: 7 });
  shoal.deny("one");
  assert.equal((await route(new Request("http://app"))).status, 429);
});

test("the fake denies and fails at once, however long a call may wait", async () => {
  for (const call of [
    (shoal, key) => shoal.take({ rule: "api", key }),
    (shoal, key) => shoal.waitForTurn({ rule: "api", key, wait: Infinity }),
    (shoal, key) => shoal.withSlot({ rule: "api", key, wait: Infinity }, () => {}),
  ]) {
    const shoal = new FakeShoal();
    shoal.deny("api", { key: 7, retryAfter: 30 });
    await assert.rejects(call(shoal, 7), { retryAfter: 30, headers: { "retry-after": "30" } });
    await call(shoal, 8);
    shoal.deny("api");
    await assert.rejects(call(shoal, 8), Denied);
    shoal.fail();
    await assert.rejects(call(shoal, 8), Unreachable);
    shoal.reset();
    await call(shoal, 7);
  }
});
