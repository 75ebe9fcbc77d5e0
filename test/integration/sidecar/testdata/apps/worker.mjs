// Each line of the input starts a job.
import { createInterface } from "node:readline";
import { retryAfter, Shoal } from "shoal-ratelimit";

const shoal = new Shoal();

const runExport = (customer) =>
  shoal.withSlot({ rule: "exports", key: customer, wait: 600 }, async () => {
    await (await fetch(`${process.env.WORK_URL}/${customer}?pid=${process.pid}`)).text();
  });

async function callProvider(account, url) {
  const attempt = async () => {
    await shoal.waitForTurn({ rule: "provider", key: account, wait: 600 });
    const response = await fetch(url, { signal: AbortSignal.timeout(20_000) });
    await response.text(); // the call lasts until its body is read
    if (response.status !== 429) return true;
    const seconds = retryAfter(response.headers.get("Retry-After"));
    await shoal.block({ rule: "provider", key: account, seconds });
    return false;
  };
  for (let i = 0; i < 5; i++) {
    if (await shoal.withSlot({ rule: "provider calls", key: account, wait: 600 }, attempt)) return;
  }
  throw new Error("the provider keeps refusing");
}

console.log("started");
for await (const line of createInterface({ input: process.stdin })) {
  const [kind, ...args] = line.split(" ");
  (kind === "export" ? runExport : callProvider)(...args); // a failure ends the process
}
