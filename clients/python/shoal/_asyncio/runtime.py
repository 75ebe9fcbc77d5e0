"""The Runtime of AsyncShoal."""

import asyncio
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable

from .._core.runtime import Steps

# How long an ending event loop waits for the refunds and releases of its cancelled tasks.
_SHUTDOWN_TIMEOUT = 1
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
        """Run steps to their end, and return a future that is resolved then.

        They are driven by callbacks rather than by a task. asyncio.run cancels all tasks when it
        ends, which would interrupt a refund or the release of a slot.
        """
        finished = self._loop.create_future()
        if self._loop.is_closed():  # the garbage collector is closing a task that was left behind
            steps.close()
            finished.set_result(None)
            return finished
        self._unfinished.add(steps)
        self._advance(steps, finished)
        return finished

    def at_shutdown(self, callback: Callable[[], None]) -> None:
        """When asyncio.run ends, wait briefly for unfinished steps, and then call callback.

        An event loop has no hook for its shutdown. But asyncio.run closes all suspended
        asynchronous generators at its end, so the finally block of such a generator serves as the
        hook.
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
    """An event with a timeout. asyncio.timeout needs a task, and Loop.finish runs without one."""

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
    if not waiter.done():  # cancelling a task also cancels the future that it awaits
        waiter.set_result(None)
