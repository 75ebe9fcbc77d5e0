// Runs a job of ../measure.go in Node.js. The second argument is the path of Shoal's client.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import Redis from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";

const job = JSON.parse(process.argv[2]);
const keys = Array.from({ length: job.keys }, (_, i) => String(i).padStart(job.key_size, "k"));

async function shoalOperations() {
  const { Shoal } = await import(createRequire(import.meta.url).resolve(resolve(process.argv[3])));
  const shoal = new Shoal({ url: `http://${job.address}` });
  return {
    take: (key) => shoal.take({ rule: "api", key }),
    settle: async (key) => (await shoal.take({ rule: "api", key })).settle(2),
    slot: (key) => shoal.withSlot({ rule: "exports", key }, () => {}),
  };
}

function redisOperations() {
  const redis = new Redis(job.address, { enableAutoPipelining: job.system === "redis-pipelined" });
  const limiter = new RateLimiterRedis({ storeClient: redis, points: 1e9, duration: 3600 });
  const lua = readFileSync(new URL("acquire.lua", import.meta.url), "utf8");
  redis.defineCommand("acquire", { numberOfKeys: 1, lua });
  let holders = 0;
  return {
    take: (key) => limiter.consume(key),
    async settle(key) {
      await limiter.consume(key);
      await limiter.penalty(key, 1);
    },
    async slot(key) {
      const holder = holders++;
      await redis.acquire(`slots:${key}`, holder);
      await redis.zrem(`slots:${key}`, holder);
    },
  };
}

async function measure(operate) {
  const began = performance.now();
  const cpuBefore = process.cpuUsage();
  let operations = 0;
  const call = async () => {
    while (performance.now() - began < job.seconds * 1000) {
      await operate(keys[Math.floor(Math.random() * keys.length)]);
      operations++;
    }
  };
  await Promise.all(Array.from({ length: job.callers }, call));
  const { user, system } = process.cpuUsage(cpuBefore);
  const seconds = (performance.now() - began) / 1000;
  console.log(JSON.stringify({ operations, seconds, cpu: (user + system) / 1e6 }));
}

const operations = job.system === "shoal" ? await shoalOperations() : redisOperations();
await measure(operations[job.operation]);
await measure(operations[job.operation]);
process.exit();
