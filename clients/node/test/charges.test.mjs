import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { Denied, retryAfter, Shoal, ShoalError, Unreachable } from "shoal-ratelimit";
import { newKey, realSidecar, used, WAYS } from "./fixtures.mjs";

for (const way of WAYS) {
  test(`a denial has its headers, over ${way}`, async (t) => {
    const [shoal, key] = [await realSidecar(t, way), newKey()];
    const { headers } = await shoal.take({ rule: "api", key, cost: 3 });
    assert.deepEqual(Object.keys(headers).sort(), ["ratelimit", "ratelimit-policy"]);
    const error = await shoal.take({ rule: "api", key }).catch((error) => error);
    assert.ok(error instanceof Denied && error.retryAfter > 3600 && error.headers["retry-after"]);
  });
}

const shoal = new Shoal();

test("a list is settled twice", async () => {
  const key = newKey();
  const usage = () => Promise.all([used(shoal, "api", key), used(shoal, "rows", key)]);
  const decision = await shoal.take(["api", "rows"].map((rule) => ({ rule, key })));
  await decision.settle([2, 39.1]);
  assert.deepEqual(await usage(), [2, 40]);
  await decision.settle(0);
  assert.deepEqual(await usage(), [0, 0]);
});

test("a quota is imported once, and read", async () => {
  const [subject, asOf] = [{ rule: "quota", key: newKey() }, new Date()];
  for (let i = 0; i < 2; i++) await shoal.importQuota({ ...subject, used: 700, asOf });
  const { capacity, used, end } = await shoal.quota(subject);
  assert.deepEqual([capacity, used, end > asOf, end.getUTCDate()], [1000, 700, true, 1]);
  const importAt = (asOf) => shoal.importQuota({ ...subject, used: 1, asOf });
  await assert.rejects(importAt(end), { httpStatus: 409 });
  for (const wrong of [undefined, Date.now(), new Date("soon")]) {
    await assert.rejects(importAt(wrong), /give the Date/);
  }
  await assert.rejects(shoal.quota({ ...subject, rule: "api" }), { httpStatus: 422 });
});

test("the errors of another bundle's copy are recognized", () => {
  const require = createRequire(import.meta.url);
  delete require.cache[require.resolve("../src/errors.js")];
  const copy = require("../src/errors.js");
  class Own extends Denied {}
  const kindsOf = (error) =>
    [Denied, ShoalError, Unreachable, Own].filter((kind) => error instanceof kind);
  assert.deepEqual(kindsOf(new copy.Denied(1)), [Denied]);
  assert.deepEqual(kindsOf(new copy.Unreachable("")), [ShoalError, Unreachable]);
  assert.deepEqual([new Own(1), null].map(kindsOf), [[Denied, Own], []]);
});

test("a number as the key counts as its text, and a fraction of a cost is rounded up", async () => {
  const key = Date.now();
  await shoal.take({ rule: "rows", key, cost: 1.2 });
  await shoal.take({ rule: "rows", key: BigInt(key), cost: 3n });
  await shoal.waitForTurn({ rule: "rows", key, cost: 0.1, wait: 60 });
  assert.equal(await used(shoal, "rows", `${key}`), 6);
});

test("a wrong field is an error that names it", async () => {
  const costs = [undefined, null, Number.NaN, -0.5, "1"].map((cost) => ({ cost }));
  const keys = [undefined, Number.NaN, "", {}].map((key) => ({ key }));
  for (const wrong of [...costs, ...keys]) {
    const [charge, [field]] = [{ rule: "rows", key: "k", ...wrong }, Object.keys(wrong)];
    await assert.rejects(shoal.take(charge), { name: "ShoalError", field });
    await assert.rejects(shoal.waitForTurn({ ...charge, wait: 60 }), { field });
  }
});

test("settings work as typed, or fail with the remedy", async () => {
  const url = `${process.env.SHOAL_URL}/\n`;
  await new Shoal({ url, token: "token\n" }).take({ rule: "api", key: `${newKey()}\n"ä` });
  assert.throws(() => new Shoal({ url: "localhost:7480" }), /like http:\/\//);
  assert.throws(() => new Shoal(url), /as an object/);
  assert.throws(() => new Shoal({ token: "a\nb" }), /Shoal-Token/);
  for (const timeout of [0, "2"]) assert.throws(() => new Shoal({ timeout }), /seconds/);
  for (const path of ["usage", "/take {}\n"]) await assert.rejects(shoal.call(path), /"\/usage"/);
  for (const charge of ["alice", undefined]) await assert.rejects(shoal.take(charge), /an object/);
  for (const wait of [undefined, "60", Number.NaN]) {
    await assert.rejects(shoal.waitForTurn({ rule: "api", key: "k", wait }), /number of seconds/);
  }
});

test("a provider's Retry-After is kept within 1 to 60 s", () => {
  const [future, past] = [Date.now() + 86_400_000, 0].map((time) => new Date(time).toUTCString());
  assert.deepEqual(["3", " 2.5 ", "86400", future].map(retryAfter), [3, 2.5, 60, 60]);
  for (const header of [null, undefined, "", "0", "-5", "soon", "NaN", "3 s", past]) {
    assert.equal(retryAfter(header), 1, header);
  }
});
