"""Middleware for FastAPI, Starlette, Django and other ASGI applications."""

import asyncio
import inspect
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import AsyncExitStack, suppress
from typing import Any, TypeVar

from ._asyncio.client import AsyncDecision, AsyncShoal
from ._errors import Denied, Unreachable
from ._fields import SlotRequest
from ._middleware import (
    DECISION,
    DENIAL_BODY,
    Charges,
    OutageLog,
    denial_headers,
    empty_reply,
    list_of,
)

__all__ = ["Middleware"]

T = TypeVar("T")
Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]

_WATCH_DELAY = 0.05  # most requests are admitted sooner, and need no task that watches their caller
_CALLER_HAS_LEFT = 499  # the status that nginx logs for it


class Middleware:
    """Limits the HTTP requests of an application, and answers a denial with 429.

    take and slot get a request's scope, and may be async. take returns its charge or a list of
    charges, and slot the arguments of AsyncShoal.slot. Either may return None to let the request
    pass. The slot is held until the application returns, so also during a streamed response. The
    response gets the RateLimit headers, and the application finds the AsyncDecision in
    scope["shoal.decision"]. A Denied that the application raises becomes a 429 too. A caller that
    hangs up during a wait gives its place back, and doesn't reach the application.

    With fail_open, requests pass at once while the sidecar is Unreachable, with an empty decision.
    """

    def __init__(
        self,
        app: Callable[[Scope, Receive, Send], Awaitable[None]],
        shoal: AsyncShoal,
        *,
        take: Callable[[Scope], Charges | Awaitable[Charges]] | None = None,
        slot: Callable[[Scope], SlotRequest | Awaitable[SlotRequest | None] | None] | None = None,
        fail_open: bool = False,
    ) -> None:
        if not isinstance(shoal, AsyncShoal):
            raise TypeError(f"ASGI middleware needs an AsyncShoal, not {shoal!r}")
        self._app = app
        self._shoal = shoal
        self._take = take
        self._slot = slot
        self._fail_open = fail_open
        self._outages = OutageLog()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        caller = _Caller(receive, send)
        try:
            async with AsyncExitStack() as held:
                held.callback(caller.stop_watching)
                await caller.unless_gone(self._admit(scope, caller, held))
                if caller.has_left:
                    # Outer middleware, such as Starlette's, fails without a response.
                    with suppress(OSError):  # a server may refuse to send it
                        await _respond(send, _CALLER_HAS_LEFT, {}, b"")
                    return
                await self._app(scope, caller.receive, caller.send)
        except Denied as denied:
            if caller.has_response:
                raise
            await _respond(send, 429, denial_headers(denied), DENIAL_BODY)

    async def _admit(self, scope: Scope, caller: "_Caller", held: AsyncExitStack) -> None:
        try:
            if self._take and (charges := list_of(await _result(self._take(scope)))):
                scope[DECISION] = decision = await self._shoal.take_all(charges)
                caller.headers = decision.headers
            if self._slot and (request := await _result(self._slot(scope))):
                slot = self._shoal.slot(**request)
                slot._fails_open = self._fail_open
                await held.enter_async_context(slot)
        except Unreachable as error:
            if not self._fail_open:
                raise
            self._outages.note(error)
            scope.setdefault(DECISION, AsyncDecision(self._shoal, [], empty_reply()))


class _Caller:
    """The other end of a request."""

    def __init__(self, receive: Receive, send: Send) -> None:
        self.headers: Mapping[str, str] = {}  # are added to the response
        self.has_response = False
        self.has_left = False  # while it waited
        self._receive = receive
        self._send = send
        self._read_ahead: deque[Message] = deque()
        self._watcher: asyncio.Task[None] | None = None
        self._waiting: asyncio.Task[Any] | None = None  # the request's task, during its wait

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.has_response = True
            message = {**message, "headers": [*message.get("headers", ()), *_encode(self.headers)]}
        await self._send(message)

    async def receive(self) -> Message:
        if self._watcher and not self._watcher.done() and not self._read_ahead:
            await asyncio.wait([self._watcher])  # cancelling it could lose a message
        return self._read_ahead.popleft() if self._read_ahead else await self._receive()

    async def unless_gone(self, wait: Awaitable[None]) -> None:
        """Await wait, and cancel it if the caller hangs up. Servers cancel nothing themselves."""
        self._waiting = task = asyncio.current_task()
        timer = asyncio.get_running_loop().call_later(_WATCH_DELAY, self._start_watching)
        try:
            await wait
        except asyncio.CancelledError:
            is_only_our_own = self.has_left and task and task.uncancel() == 0
            if not is_only_our_own:
                raise
        finally:
            timer.cancel()
            self._waiting = None

    def stop_watching(self) -> None:
        if self._watcher:
            self._watcher.cancel()

    def _start_watching(self) -> None:
        self._watcher = asyncio.create_task(self._watch())

    async def _watch(self) -> None:
        while self._waiting:
            message = await self._receive()
            self._read_ahead.append(message)
            if message["type"] == "http.disconnect" and self._waiting:
                self.has_left = True
                self._waiting.cancel()
                return
            if message.get("more_body"):  # reading on would keep an upload in memory
                return


async def _respond(send: Send, status: int, headers: Mapping[str, str], body: bytes) -> None:
    await send({"type": "http.response.start", "status": status, "headers": _encode(headers)})
    await send({"type": "http.response.body", "body": body})


async def _result(value: T | Awaitable[T]) -> T:
    return await value if inspect.isawaitable(value) else value


def _encode(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
