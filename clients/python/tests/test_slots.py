"""Slots as decorators, and the exceptions that interrupt a blocking call."""

import asyncio
import io
import pickle
import signal
import unittest
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest.mock import patch

import django.conf
import django.http
import starlette.responses
import werkzeug

from shoal import AsyncShoal, Denied, Shoal, ShoalError
from shoal._blocking.pool import Pool
from shoal._blocking.runtime import Threads
from shoal._core.runtime import run

from .support import LONG_TTL, PATIENCE, new_key, used, waiting


class Decorators(unittest.TestCase):
    def setUp(self) -> None:
        self.key = new_key()
        self.slot = Shoal().slot(rule="four", key=self.key, ttl=LONG_TTL)
        self.async_slot = AsyncShoal().slot(rule="four", key=self.key, ttl=LONG_TTL)

    def held(self) -> int:
        return used("four", self.key)

    def test_function(self) -> None:
        @self.slot
        def nest(depth: int) -> int:
            return nest(depth - 1) if depth else self.held()

        self.assertEqual(nest(2), 3)
        self.assertRaises(Denied, nest, 4)
        self.assertEqual(self.held(), 0)

    def test_generator(self) -> None:
        @self.slot
        def rows() -> Iterator[int]:
            yield self.held()
            yield self.held()

        self.assertEqual((list(rows()), self.held()), ([1, 1], 0))

    def test_async_function_and_generator(self) -> None:
        @self.async_slot
        async def rows() -> AsyncIterator[int]:
            yield self.held()
            yield self.held()

        @self.async_slot
        async def export() -> list[int]:
            return [row async for row in rows()]

        self.assertEqual((asyncio.run(export()), self.held()), ([2, 2], 0))

    def test_returning_a_stream_is_an_error(self) -> None:
        def results() -> Iterator[tuple[object, bool]]:
            rows = (row for row in "ab")
            yield from [(rows, True), ((rows, 200), True), (["row"], False), ((), False)]
            yield starlette.responses.StreamingResponse(rows), True
            yield starlette.responses.FileResponse(__file__), False
            yield werkzeug.Response(rows), True
            yield werkzeug.Response("row"), False
            yield werkzeug.utils.send_file(io.BytesIO(), {"REQUEST_METHOD": "GET"}, "a/b"), False
            yield django.http.StreamingHttpResponse(rows), True
            yield django.http.HttpResponse("row"), False
            yield django.http.FileResponse(io.BytesIO()), False

        @self.async_slot
        async def route(result: object) -> object:
            return result

        django.conf.settings.configure()
        for result, is_streamed in results():
            for call in self.slot(lambda result: result), lambda result: asyncio.run(route(result)):
                if is_streamed:
                    self.assertRaisesRegex(TypeError, "call hold", call, result)
                else:
                    self.assertIs(call(result), result)
        self.assertEqual(self.held(), 0)

    def test_the_wrong_client_is_an_error(self) -> None:
        async def function() -> None:
            self.fail("has run without a slot")

        async def generator() -> AsyncIterator[None]:
            yield

        def hidden() -> object:
            return function()

        blocking: Any = self.held
        self.assertRaisesRegex(TypeError, "use AsyncShoal", self.slot, function)
        self.assertRaisesRegex(TypeError, "use AsyncShoal", self.slot, generator)
        self.assertRaisesRegex(TypeError, "use AsyncShoal", self.slot(hidden))
        self.assertRaisesRegex(TypeError, "use Shoal", self.async_slot, blocking)


class Jobs(unittest.TestCase):
    def setUp(self) -> None:
        self.shoal, self.key = Shoal(), new_key()

    def time_out_soon(self) -> None:
        def time_out(*_: object) -> None:
            raise TimeoutError("the job's own")

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, time_out))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        signal.setitimer(signal.ITIMER_REAL, 0.2)

    def test_timeout_ends_a_wait_for_a_slot(self) -> None:
        slot = self.shoal.slot(rule="one", key=self.key, wait=PATIENCE, ttl=LONG_TTL)
        with slot, self.assertRaisesRegex(TimeoutError, "own"):
            self.time_out_soon()
            with slot:
                pass
        self.assertEqual(self.shoal.take(rule="quota", key=self.key).answer["charged"], 1)

    def test_timeout_gives_up_a_ticket(self) -> None:
        self.shoal.take(rule="slow", key=self.key)
        with self.assertRaisesRegex(TimeoutError, "own"):
            self.time_out_soon()
            self.shoal.wait_for_turn(rule="slow", key=self.key, wait=3600)
        self.assertEqual((used("slow", self.key), waiting("slow", self.key)), (1, 0))

    def test_timeout_as_a_slot_begins_or_ends(self) -> None:
        self.enterContext(patch("shoal._core.leases._YOUNG_PERIOD", PATIENCE))
        slot = self.shoal.slot(rule="one", key=self.key, ttl=LONG_TTL)
        with patch.object(Threads, "later", side_effect=TimeoutError):
            self.assertRaises(TimeoutError, slot.__enter__)
        self.assertEqual(used("one", self.key), 0)

        slot.__enter__()
        with (
            patch.object(Pool, "exchange", side_effect=TimeoutError),
            patch.object(Threads, "spawn") as spawn,
        ):
            self.assertRaises(TimeoutError, slot.__exit__)
        run(*spawn.call_args.args)
        self.assertEqual(used("one", self.key), 0)

    def test_queues_can_pickle_the_errors(self) -> None:
        for error in (
            Denied(2, {"Retry-After": "2"}, "api", {"limit": "daily"}),
            ShoalError("unknown rule", 404),
        ):
            copy = pickle.loads(pickle.dumps(error))
            self.assertEqual((str(copy), vars(copy)), (str(error), vars(error)))
