// Sweeps against the real sidecar. No slot lapses and no token comes back while they run.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { gate, newKey, realSidecar, sweep, until, used, WAYS } from "./fixtures.mjs";

/** Aborts call(signal) at a step, and reports whether it succeeded, once its background has ended. */
async function abortAtStep(startCounting, call) {
  const controller = new AbortController();
  const { signal } = controller;
  const stopCounting = startCounting(() => controller.abort());
  const hasSucceeded = await call(signal).then(
    () => true,
    (error) => assert.equal(error, signal.reason),
  );
  stopCounting();
  await until(() => getEventListeners(signal, "abort").length === 0);
  return hasSucceeded;
}

for (const way of WAYS) {
  for (const [name, call] of Object.entries({
    take: (shoal, charge, signal) => shoal.take({ ...charge, signal }),
    "a list": (shoal, charge, signal) =>
      shoal.take([{ ...charge, rule: "api" }, charge], { signal }),
    waitForTurn: (shoal, charge, signal) => shoal.waitForTurn({ ...charge, wait: 60, signal }),
  })) {
    test(`${name} is charged only if it succeeds, over ${way}`, async (t) => {
      const shoal = await realSidecar(t, way);
      await sweep(async (startCounting) => {
        const charge = { rule: "rows", key: newKey() };
        const hasSucceeded = await abortAtStep(startCounting, (s) => call(shoal, charge, s));
        await until(async () => (await used(shoal, "rows", charge.key)) === (hasSucceeded ? 1 : 0));
      });
    });
  }

  test(`an abort leaks no slot, also behind another job, over ${way}`, async (t) => {
    const shoal = await realSidecar(t, way);
    await sweep(async (startCounting) => {
      const slot = { rule: "one", key: newKey(), wait: 60, ttl: 3600 };
      const [hasStarted, mayEnd] = [gate(), gate()];
      const first = shoal.withSlot(slot, () => {
        hasStarted.open();
        return mayEnd;
      });
      await hasStarted;
      let hasWorked = false;
      const hasSucceeded = await abortAtStep(startCounting, (signal) => {
        nextTurn().then(mayEnd.open);
        return shoal.withSlot({ ...slot, signal }, () => {
          assert.ok(!signal.aborted);
          hasWorked = true;
        });
      });
      await first;
      await until(async () => (await used(shoal, "one", slot.key)) === 0);
      assert.equal(hasWorked, hasSucceeded === true);
    });
  });
}

/** Counts those who have been charged, and those who have a place in the line. */
async function callers(shoal, rule, key) {
  const { limits, waiting } = await shoal.call("/usage", { rule, key });
  return limits[0].used + waiting;
}

// The turn is far away, so each run ends in an abort: before its booking, during it, or after it.
for (const [rule, call] of Object.entries({
  hourly: (shoal, charge) => shoal.waitForTurn({ ...charge, wait: 3600 }),
  queue: (shoal, charge) => shoal.take(charge),
})) {
  test(`an abort gives a distant turn of the rule ${rule} back`, async (t) => {
    const shoal = await realSidecar(t);
    await sweep(async (startCounting) => {
      const key = newKey();
      await shoal.take({ rule, key });
      const controller = new AbortController();
      const { signal } = controller;
      const stopCounting = startCounting(() => controller.abort());
      const outcome = assert.rejects(call(shoal, { rule, key, signal }), { name: "AbortError" });
      await until(async () => signal.aborted || (await callers(shoal, rule, key)) === 2);
      stopCounting();
      controller.abort();
      await outcome;
      await until(() => getEventListeners(signal, "abort").length === 0);
      await until(async () => (await callers(shoal, rule, key)) === 1);
    });
  });
}
