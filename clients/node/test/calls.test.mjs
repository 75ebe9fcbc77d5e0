import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Calls } from "../src/calls.js";

// The timer outlasts the last call, but is unreferenced. An Immediate that it started would be
// referenced, and Jest would report that as an open handle.
test("the timer starts nothing once all calls have ended", async () => {
  const calls = new Calls("http://sidecar", 0.1);
  const call = { resolve() {} };
  calls.add(call);
  calls.answer(call, {});

  const started = [];
  const laterTimer = sleep(50);
  const hook = createHook({ init: (_id, type) => started.push(type) }).enable();
  await laterTimer;
  hook.disable();
  assert.ok(!started.includes("Immediate"), `started ${started}`);
});
