"""AsyncShoal with many tasks, and on several event loops."""

import asyncio
import gc
import time
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import patch

from shoal import AsyncShoal, Denied

from .support import LONG_TTL, PATIENCE, new_key, plain_http, until, used


class OnStreams(unittest.TestCase):
    def setUp(self) -> None:
        self.shoal, self.key = AsyncShoal(), new_key()

    def test_a_thousand_tasks_keep_to_a_pace(self) -> None:
        turns: list[float] = []

        async def call() -> None:
            await self.shoal.wait_for_turn(rule="paced", key=self.key, wait=3600)
            turns.append(time.monotonic())

        async def main() -> None:
            tasks = [asyncio.create_task(call()) for _ in range(1000)]
            await until(lambda: turns)
            await self.shoal.take(rule="paced", key=new_key())
            self.assertLess(len(turns), 500, "another key's take has stood in the line")
            await until(lambda: len(turns) > 40)  # more than the front of the line
            self.assertEqual([task for task in tasks if task.done() and task.exception()], [])

        began = time.monotonic()
        asyncio.run(main())
        for number, turn in enumerate(turns):
            self.assertGreaterEqual(turn - began, number / 19)

    def test_tasks_count_exactly(self) -> None:
        async def spend(cost: int) -> int:
            with suppress(Denied):
                answer = (await self.shoal.take(rule="quota", key=self.key, cost=cost)).answer
                self.assertEqual(answer["charged"], cost, "the reply to another call")
                return cost
            return 0

        async def main() -> int:
            return sum(await asyncio.gather(*(spend(1 + i % 20) for i in range(200))))

        self.assertEqual(asyncio.run(main()), used("quota", self.key))
        self.assertGreater(used("quota", self.key), 980)

    def test_event_loops_share_a_client_and_leave_nothing_open(self) -> None:
        @self.shoal.slot(rule="four", key=self.key, wait=PATIENCE, ttl=LONG_TTL)
        async def work() -> None:
            await self.shoal.take(rule="quota", key=self.key)

        gc.collect()
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            with ThreadPoolExecutor(6) as threads:
                list(threads.map(lambda _: asyncio.run(work()), range(30)))
            asyncio.run(work())
            gc.collect()
        self.assertEqual([str(warning.message) for warning in caught], [])
        self.assertEqual((used("quota", self.key), used("four", self.key)), (31, 0))
        self.assertEqual(len(self.shoal._sessions), 1)


class PausedSidecar(unittest.IsolatedAsyncioTestCase):
    async def test_calls_wait_for_a_slow_upgrade_where_streams_have_worked(self) -> None:
        requests: list[bytes] = []
        is_running = asyncio.Event()

        async def answer_one_call(
            reader: asyncio.StreamReader, writer: asyncio.StreamWriter
        ) -> None:
            requests.append(await reader.readuntil(b"\r\n\r\n"))
            await is_running.wait()
            port = writer.get_extra_info("peername")[1]
            writer.write(b"HTTP/1.1 101 Upgraded\r\nShoal-Client-Port: %d\r\n\r\n" % port)
            await reader.readline()
            writer.write(b'{"accepted":1}\n{"call":0,"status":200,"headers":{},"answer":{}}\n')
            await reader.read()
            writer.close()

        server = await asyncio.start_server(answer_one_call, "127.0.0.1")
        self.addCleanup(server.close)
        shoal = AsyncShoal(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        is_running.set()
        with patch("shoal._asyncio.pool.SILENCE_TIMEOUT", PATIENCE):
            await shoal.call("/usage", {})

        is_running.clear()
        calls = []
        with (
            patch("shoal._asyncio.pool.SILENCE_TIMEOUT", 0.01),
            patch("shoal._asyncio.connection.SILENCE_TIMEOUT", 0.01),
        ):
            for count in 2, 3:  # the later call tries another way, as a balancer may offer
                calls.append(asyncio.create_task(shoal.call("/usage", {})))
                await until(lambda: len(requests) >= count)  # noqa: B023
                await asyncio.sleep(0.03)
            is_running.set()
            await asyncio.gather(*calls)
        self.assertEqual([request.split()[1] for request in requests], [b"/stream"] * 3)


class OnPlainHTTP(OnStreams):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(plain_http())
