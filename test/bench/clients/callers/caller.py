"""Runs a job of ../measure.go in Python, with threads or with asyncio."""

import asyncio
import itertools
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

JOB = json.loads(sys.argv[1])
if JOB["system"] == "shoal":
    import shoal
else:
    import limits
    import redis
    import redis.asyncio

KEYS = [str(i).rjust(JOB["key_size"], "k") for i in range(JOB["keys"])]
ACQUIRE = Path(__file__).with_name("acquire.lua").read_text()
CHARGE = """
local used = redis.call("INCRBY", KEYS[1], 1)
if used == 1 then redis.call("EXPIRE", KEYS[1], 3600) end
return {used, redis.call("PTTL", KEYS[1])}
"""


class WithShoal:
    def __init__(self):
        self.client = shoal.Shoal(f"http://{JOB['address']}")

    def take(self, key):
        self.client.take(rule="api", key=key)

    def settle(self, key):
        self.client.take(rule="api", key=key).settle(2)

    def slot(self, key):
        with self.client.slot(rule="exports", key=key):
            pass


class WithAsyncShoal:
    def __init__(self):
        self.client = shoal.AsyncShoal(f"http://{JOB['address']}")

    async def take(self, key):
        await self.client.take(rule="api", key=key)

    async def settle(self, key):
        await (await self.client.take(rule="api", key=key)).settle(2)

    async def slot(self, key):
        async with self.client.slot(rule="exports", key=key):
            pass


class WithRedis:
    def __init__(self):
        url = f"redis://{JOB['address']}"
        self.limiter = limits.strategies.FixedWindowRateLimiter(limits.storage.RedisStorage(url))
        self.limit = limits.parse("1000000000/hour")
        self.client = redis.from_url(url)
        self.acquire = self.client.register_script(ACQUIRE)
        self.holders = itertools.count()

    def take(self, key):
        self.limiter.hit(self.limit, key)

    def settle(self, key):
        self.limiter.hit(self.limit, key)
        self.limiter.hit(self.limit, key)

    def slot(self, key):
        holder = next(self.holders)
        self.acquire([f"slots:{key}"], [holder])
        self.client.zrem(f"slots:{key}", holder)


class WithAsyncRedis:
    def __init__(self):
        self.client = redis.asyncio.from_url(f"redis://{JOB['address']}")
        self.charge = self.client.register_script(CHARGE)
        self.acquire = self.client.register_script(ACQUIRE)
        self.holders = itertools.count()

    async def take(self, key):
        await self.charge([key])

    async def settle(self, key):
        await self.charge([key])
        await self.charge([key])

    async def slot(self, key):
        holder = next(self.holders)
        await self.acquire([f"slots:{key}"], [holder])
        await self.client.zrem(f"slots:{key}", holder)


class Measurement:
    def __init__(self):
        self.began, self.cpu_before = time.monotonic(), time.process_time()

    def is_running(self):
        return time.monotonic() - self.began < JOB["seconds"]

    def report(self, counts):
        cpu, seconds = time.process_time() - self.cpu_before, time.monotonic() - self.began
        print(json.dumps({"operations": sum(counts), "seconds": seconds, "cpu": cpu}), flush=True)


def run_threads():
    system = WithShoal() if JOB["system"] == "shoal" else WithRedis()
    operate = getattr(system, JOB["operation"])

    def call(measurement):
        count = 0
        while measurement.is_running():
            operate(random.choice(KEYS))
            count += 1
        return count

    with ThreadPoolExecutor(JOB["callers"]) as pool:
        for _ in range(2):
            measurement = Measurement()
            measurement.report(list(pool.map(call, [measurement] * JOB["callers"])))


async def run_tasks():
    system = WithAsyncShoal() if JOB["system"] == "shoal" else WithAsyncRedis()
    operate = getattr(system, JOB["operation"])

    async def call(measurement):
        count = 0
        while measurement.is_running():
            await operate(random.choice(KEYS))
            count += 1
        return count

    for _ in range(2):
        measurement = Measurement()
        measurement.report(await asyncio.gather(*map(call, [measurement] * JOB["callers"])))


if JOB["client"] == "asyncio":
    asyncio.run(run_tasks())
else:
    run_threads()
