"""Middleware for FastAPI, Starlette, Django and other ASGI applications."""

import asyncio
import inspect
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import AsyncExitStack
from typing import Any, TypeVar

from ._asyncio.client import AsyncShoal
from ._errors import Denied, Unreachable
from ._fields import SlotRequest
from ._middleware import DECISION, DENIAL_BODY, Charges, OutageLog, denial_headers, list_of

__all__ = ["Middleware"]

T = TypeVar("T")
Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]


class Middleware:
    """Limits the HTTP requests of an application, and answers a denial with 429.

    take and slot get a request's scope, and may be async. take returns its charge or a list of
    charges, and slot the arguments of AsyncShoal.slot. Either may return None to let the request
    pass. The slot is held until the application returns, so also during a streamed response. The
    response gets the RateLimit headers, and the application finds the AsyncDecision in
    scope["shoal.decision"]. A Denied that the application raises becomes a 429 too.

    With fail_open, requests pass without limits while the sidecar is Unreachable.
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
                await self._admit(scope, caller, held)
                if not caller.has_left:
                    await self._app(scope, caller.receive, caller.send)
        except Denied as denied:
            if caller.has_response:
                raise
            headers = _encode(denial_headers(denied))
            await send({"type": "http.response.start", "status": 429, "headers": headers})
            await send({"type": "http.response.body", "body": DENIAL_BODY})

    async def _admit(self, scope: Scope, caller: "_Caller", held: AsyncExitStack) -> None:
        try:
            if self._take and (charges := list_of(await _result(self._take(scope)))):
                scope[DECISION] = decision = await self._shoal.take_all(charges)
                caller.headers = decision.headers
            if self._slot and (slot := await _result(self._slot(scope))):
                acquiring = held.enter_async_context(self._shoal.slot(**slot))
                await (caller.unless_gone(acquiring, held) if slot.get("wait") else acquiring)
        except Unreachable as error:
            if not self._fail_open:
                raise
            self._outages.note(error)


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
        self._waiting: asyncio.Timeout | None = None

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.has_response = True
            message = {**message, "headers": [*message.get("headers", ()), *_encode(self.headers)]}
        await self._send(message)

    async def receive(self) -> Message:
        if self._watcher and not self._watcher.done() and not self._read_ahead:
            await asyncio.wait([self._watcher])  # cancelling it could lose a message
        return self._read_ahead.popleft() if self._read_ahead else await self._receive()

    async def unless_gone(self, wait: Awaitable[None], held: AsyncExitStack) -> None:
        """Await wait, and cancel it if the caller hangs up. Servers cancel nothing themselves."""
        self._watcher = asyncio.create_task(self._watch())
        held.callback(self._watcher.cancel)
        try:
            async with asyncio.timeout(None) as self._waiting:
                await wait
        except TimeoutError:
            if not self.has_left:
                raise
        finally:
            self._waiting = None

    async def _watch(self) -> None:
        while self._waiting:
            message = await self._receive()
            self._read_ahead.append(message)
            if message["type"] == "http.disconnect" and self._waiting:
                self.has_left = True
                self._waiting.reschedule(0)
                return
            if message.get("more_body"):  # reading on would keep an upload in memory
                return


async def _result(value: T | Awaitable[T]) -> T:
    return await value if inspect.isawaitable(value) else value


def _encode(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
