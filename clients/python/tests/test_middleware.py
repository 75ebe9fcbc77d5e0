"""The middleware at its interfaces. TestPythonManualInFrameworks runs it in real frameworks."""

import asyncio
import socket
import unittest
from collections.abc import Iterable
from contextlib import AbstractContextManager, suppress
from errno import ECONNREFUSED
from typing import Any
from unittest.mock import patch
from wsgiref.types import StartResponse, WSGIEnvironment

from shoal import AsyncShoal, Denied, Shoal, ShoalError, SlotRequest, Unreachable, asgi, wsgi
from shoal.testing import fake

from .support import LONG_TTL, PATIENCE, new_key, until, used


def refused_connections() -> AbstractContextManager[object]:
    return patch.object(socket.socket, "connect", side_effect=OSError(ECONNREFUSED, "refused"))


class ASGI(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.shoal, self.key = AsyncShoal(), new_key()
        self.incoming: asyncio.Queue[asgi.Message] = asyncio.Queue()
        self.received: list[asgi.Message] = []
        self.sent: list[asgi.Message] = []
        self.slot: SlotRequest = {"rule": "one", "key": self.key, "ttl": LONG_TTL, "wait": PATIENCE}

    async def app(self, scope: asgi.Scope, receive: asgi.Receive, send: asgi.Send) -> None:
        await send({"type": "http.response.start", "status": 200})
        while not self.received or self.received[-1]["type"] != "http.disconnect":
            self.received.append(await receive())

    async def send(self, message: asgi.Message) -> None:
        self.sent.append(message)

    def serve(self, app: Any = None, **options: Any) -> asyncio.Task[None]:
        middleware = asgi.Middleware(app or self.app, self.shoal, **options)
        return asyncio.create_task(middleware({"type": "http"}, self.incoming.get, self.send))

    def test_the_wrong_client_is_an_error(self) -> None:
        self.assertRaisesRegex(TypeError, "needs an AsyncShoal", asgi.Middleware, self.app, Shoal())

    async def test_caller_hangs_up_while_it_waits(self) -> None:
        async with self.shoal.slot(**self.slot):
            self.incoming.put_nowait({"type": "http.request"})
            request = self.serve(slot=lambda _: self.slot)
            await until(self.incoming.empty)
            self.incoming.put_nowait({"type": "http.disconnect"})
            await request
        async with self.shoal.slot(**self.slot):
            self.assertEqual([message.get("status") for message in self.sent], [499, None])

    async def test_caller_hangs_up_in_the_queue_of_a_leaky_limit(self) -> None:
        await self.shoal.take(rule="queue", key=self.key)
        request = self.serve(take=lambda _: {"rule": "queue", "key": self.key})
        await until(lambda: used("queue", self.key) == 2)
        self.incoming.put_nowait({"type": "http.disconnect"})
        await until(lambda: used("queue", self.key) == 1)
        await request
        self.assertEqual([message.get("status") for message in self.sent], [499, None])

    async def test_server_refuses_to_send_to_a_caller_that_has_left(self) -> None:
        async def send(message: asgi.Message) -> None:
            raise OSError("the connection is closed")

        middleware = asgi.Middleware(self.app, self.shoal, slot=lambda _: self.slot)
        self.incoming.put_nowait({"type": "http.disconnect"})
        async with self.shoal.slot(**self.slot):
            await middleware({"type": "http"}, self.incoming.get, send)
        self.assertEqual(self.received, [])

    async def test_application_gets_what_was_read_during_the_wait(self) -> None:
        for has_more in False, True:
            first = {"type": "http.request", "body": b"a", "more_body": has_more}
            self.received.clear()
            self.incoming.put_nowait(first)
            async with self.shoal.slot(**self.slot):
                request = self.serve(slot=lambda _: self.slot)
                await until(self.incoming.empty)
            await until(lambda: self.received)
            self.assertEqual(used("one", self.key), 1)
            self.incoming.put_nowait({"type": "http.disconnect"})
            await request
            self.assertEqual(self.received, [first, {"type": "http.disconnect"}])
            self.assertEqual(used("one", self.key), 0)

    async def test_denial_in_the_middle_of_a_response(self) -> None:
        async def app(scope: asgi.Scope, receive: asgi.Receive, send: asgi.Send) -> None:
            await send({"type": "http.response.start", "status": 200})
            raise Denied(1, {})

        with self.assertRaises(Denied):
            await self.serve(app)
        self.assertEqual(len(self.sent), 1)

    async def test_only_an_unreachable_sidecar_fails_open(self) -> None:
        async def take(scope: asgi.Scope) -> Any:
            return {"rule": "quota", "key": self.key}

        self.incoming.put_nowait({"type": "http.disconnect"})
        with fake(self.shoal) as sidecar:
            sidecar.fail()
            with self.assertRaises(Unreachable):
                await self.serve(take=take)
            with self.assertLogs("shoal"):
                await self.serve(take=take, fail_open=True)
            sidecar.fail(ShoalError("timed out"))
            with self.assertRaises(ShoalError):
                await self.serve(take=take, fail_open=True)
        self.assertEqual([message["status"] for message in self.sent], [200])

    async def test_application_can_settle_after_failing_open(self) -> None:
        async def app(scope: asgi.Scope, receive: asgi.Receive, send: asgi.Send) -> None:
            await scope["shoal.decision"].settle(0)

        with refused_connections(), self.assertLogs("shoal") as logs:
            await self.serve(app, take=lambda _: {"rule": "quota", "key": "k"}, fail_open=True)
        self.assertEqual(len(logs.output), 1, logs.output)

    async def test_failing_open_doesnt_wait_for_the_sidecar(self) -> None:
        self.incoming.put_nowait({"type": "http.request", "more_body": True})
        self.incoming.put_nowait({"type": "http.disconnect"})
        with refused_connections(), self.assertLogs("shoal") as logs:
            await self.serve(slot=lambda _: self.slot, fail_open=True)
        self.assertEqual((self.sent[0]["status"], len(logs.output)), (200, 1), logs.output)


class WSGI(unittest.TestCase):
    def setUp(self) -> None:
        self.shoal, self.key = Shoal(), new_key()
        self.statuses: list[str] = []
        self.slot: SlotRequest = {"rule": "one", "key": self.key, "ttl": LONG_TTL}

    def app(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        start_response("200 OK", [])
        return [b"row"]

    def serve(self, app: Any = None, **options: Any) -> Any:
        start_response: Any = lambda status, headers: self.statuses.append(status[:3])  # noqa: E731
        return wsgi.Middleware(app or self.app, self.shoal, **options)({}, start_response)

    def test_the_wrong_client_is_an_error(self) -> None:
        self.assertRaisesRegex(TypeError, "needs a Shoal", wsgi.Middleware, self.app, AsyncShoal())

    def test_response_that_is_closed_unread(self) -> None:
        body = self.serve(slot=lambda _: self.slot)
        self.serve(slot=lambda _: self.slot)
        body.close()
        self.assertEqual((self.statuses, used("one", self.key)), (["200", "429"], 0))

    def test_application_fails(self) -> None:
        with self.assertRaises(ZeroDivisionError):
            self.serve(lambda *_: 1 / 0, slot=lambda _: self.slot)
        self.assertEqual(used("one", self.key), 0)

    def test_only_an_unreachable_sidecar_fails_open(self) -> None:
        with fake(self.shoal) as sidecar:
            sidecar.fail()
            self.assertRaises(Unreachable, self.serve, slot=lambda _: self.slot)
            with self.assertLogs("shoal"):
                self.serve(slot=lambda _: self.slot, fail_open=True)
            sidecar.fail(ShoalError("timed out"))
            self.assertRaises(ShoalError, self.serve, slot=lambda _: self.slot, fail_open=True)
        self.assertEqual(self.statuses, ["200"])

    def test_only_failing_open_ends_the_wait_for_the_sidecar(self) -> None:
        for fail_open, want in (False, "waiting for the sidecar"), (True, "without limits"):
            with refused_connections(), self.assertLogs("shoal") as logs, suppress(Unreachable):
                self.serve(slot=lambda _: {**self.slot, "wait": 0.5}, fail_open=fail_open)
            self.assertIn(want, logs.output[0])
        self.assertEqual(self.statuses, ["200"])

    def test_application_can_settle_after_failing_open(self) -> None:
        def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
            environ["shoal.decision"].settle(0)
            return []

        with refused_connections(), self.assertLogs("shoal") as logs:
            self.serve(app, take=lambda _: {"rule": "quota", "key": "k"}, fail_open=True)
        self.assertEqual(len(logs.output), 1, logs.output)
