"""A call to the sidecar, on an event loop.

Cancelling the caller doesn't cancel the call, because the sidecar may still grant tokens or a slot.
The reply can then be awaited again, to give them back.
"""

import asyncio

from .._errors import ShoalError
from .._wire.reply import Reply
from .runtime import wake


class Call:
    __slots__ = ("_loop", "_outcome", "_waiter", "body", "deadline", "path")

    def __init__(
        self, loop: asyncio.AbstractEventLoop, path: str, body: str, deadline: float
    ) -> None:
        self.path = path
        self.body = body
        self.deadline = deadline  # by the loop's clock
        self._loop = loop
        self._outcome: Reply | ShoalError | None = None
        self._waiter: asyncio.Future[None] | None = None

    def end(self, outcome: Reply | ShoalError) -> None:
        self._outcome = outcome
        if self._waiter:
            wake(self._waiter)

    async def reply(self) -> Reply:
        while self._outcome is None:
            self._waiter = self._loop.create_future()
            await self._waiter
        if isinstance(self._outcome, ShoalError):
            raise self._outcome
        return self._outcome
