// Drives the client for Node.js. driver_test.go describes orders and outcomes.
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { Decision, Denied, retryAfter, Shoal, ShoalError } from "shoal-ratelimit";

const clients = new Map();
const decisions = new Map();
const endings = new Map();
const controllers = new Map();

class WorkFailed extends Error {
  name = "WorkFailed";
}

// JSON.parse would delete a field whose value becomes undefined.
function replaceStandIns(args) {
  for (const [name, value] of Object.entries(args ?? {})) {
    if (value === "<missing>") args[name] = undefined;
    else if (value === "<NaN>") args[name] = Number.NaN;
    else if (typeof value === "string") args[name] = value.replace(/^<UUID>/, "");
  }
}

function report(order, kind, fields) {
  console.log(JSON.stringify({ job: order.job, kind, ...fields }));
}

function stall(order) {
  report(order, "stalled");
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (!existsSync(order.stallUntil)) Atomics.wait(never, 0, 0, 10);
}

function work(order, signal) {
  report(order, "holding");
  return new Promise((resolve, reject) => {
    endings.set(order.job, (op) => (op === "fail" ? reject(new WorkFailed()) : resolve()));
    signal?.addEventListener("abort", () => reject(signal.reason));
  });
}

function begin(client, order, signal) {
  const args = signal ? { ...order.args, signal } : order.args;
  switch (order.op) {
    case "take":
      return client.take(args);
    case "wait":
      return client.waitForTurn(args);
    case "slot":
      return client.withSlot(args, () => work(order, signal));
    case "block":
      return client.block(args);
    case "quota":
      return client.quota(args);
    case "importQuota":
      return client.importQuota({ ...args, asOf: new Date(args.asOf) });
    case "call":
      return client.call(args.path, args.body);
    case "settle":
      return decisions.get(order.of).settle(args.cost);
    case "retryAfter":
      return { seconds: retryAfter(args.header) };
  }
  throw new RangeError(order.op);
}

function reportError(order, error) {
  const { message, headers } = error;
  if (error instanceof Denied) {
    report(order, "Denied", { message, headers, retryAfter: error.retryAfter });
  } else if (error instanceof ShoalError) {
    const kind = error.name === "Unreachable" ? error.name : "ShoalError";
    report(order, kind, { message, status: error.httpStatus });
  } else {
    report(order, error.name, { message });
  }
}

async function run(order) {
  const controller = order.cancellable ? new AbortController() : undefined;
  controllers.set(order.job, controller);
  try {
    if (!clients.has(order.client)) clients.set(order.client, new Shoal(order.options));
    if (order.stallUntil) stall(order);
    replaceStandIns(order.args);
    const result = await begin(clients.get(order.client), order, controller?.signal);
    decisions.set(order.job, result);
    const isDecision = result instanceof Decision;
    const answer = isDecision ? result.answer : result;
    report(order, "ok", { answer, headers: isDecision ? result.headers : undefined });
  } catch (error) {
    if (controller && error === controller.signal.reason) report(order, "cancelled");
    else reportError(order, error);
  }
}

createInterface({ input: process.stdin }).on("line", (line) => {
  const order = JSON.parse(line);
  if (order.op === "end" || order.op === "fail") endings.get(order.of)(order.op);
  else if (order.op === "cancel") controllers.get(order.of).abort(new Error("timed out"));
  else run(order);
});
