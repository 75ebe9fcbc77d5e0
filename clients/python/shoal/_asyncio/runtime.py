"""The Runtime of AsyncShoal."""

import asyncio
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable

from .._core.runtime import Steps

_SHUTDOWN_TIMEOUT = 1  # for giving back what cancelled tasks had, when their event loop ends
_SHUTDOWN_POLL_INTERVAL = 0.005


class Loop:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._unfinished: set[Steps[object]] = set()

    def now(self) -> float:
        return self._loop.time()

    def event(self) -> "_Event":
        return _Event(self._loop)

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        self._loop.call_later(seconds, callback)

    def spawn(self, steps: Steps[object]) -> None:
        self.finish(steps)

    def finish(self, steps: Steps[object]) -> Awaitable[object]:
        """Run steps without a task, because asyncio.run cancels all tasks when it ends."""
        finished = self._loop.create_future()
        if self._loop.is_closed():  # the garbage collector is closing a task that was left behind
            steps.close()
            finished.set_result(None)
            return finished
        self._unfinished.add(steps)
        self._advance(steps, finished)
        return finished

    def at_shutdown(self, callback: Callable[[], None]) -> None:
        """When asyncio.run ends, let the steps of finish end, and then call callback.

        A loop has no hook for that, but it closes its asynchronous generators.
        """

        async def hook() -> AsyncGenerator[None, None]:
            try:
                yield
            finally:
                deadline = self.now() + _SHUTDOWN_TIMEOUT
                while self._unfinished and self.now() < deadline:
                    await self.sleep(_SHUTDOWN_POLL_INTERVAL)
                callback()

        self._hook = hook()  # the loop keeps only a weak reference
        self.finish(self._hook.asend(None))

    def _advance(self, steps: Steps[object], finished: asyncio.Future[None]) -> None:
        try:
            awaited: asyncio.Future[None] = steps.send(None)
        except BaseException as end:
            self._unfinished.discard(steps)
            wake(finished)
            if not isinstance(end, StopIteration):
                raise
        else:
            awaited.add_done_callback(lambda _: self._advance(steps, finished))


class _Event:
    """Unlike asyncio.Event with asyncio.timeout, it needs no task."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._is_set = False
        self._waiter: asyncio.Future[None] | None = None

    def set(self) -> None:
        self._is_set = True
        if self._waiter:
            wake(self._waiter)

    async def wait(self, timeout: float) -> bool:
        if self._is_set:
            return True
        self._waiter = self._loop.create_future()
        timer = self._loop.call_later(min(timeout, threading.TIMEOUT_MAX), wake, self._waiter)
        try:
            await self._waiter
        finally:
            timer.cancel()
        return self._is_set


def wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():  # or its task was cancelled
        waiter.set_result(None)
