"""The Runtime of Shoal. Its coroutines block, and never suspend."""

import threading
import time
from collections.abc import Awaitable, Callable, Generator
from contextlib import suppress

from .._core.runtime import Steps, run


class Inherited(RuntimeError):
    """Stops background work that a forked child has inherited from its parent.

    Under gevent, threads are greenlets, which survive a fork. The child would otherwise keep
    renewing its parent's slots, over its parent's sockets.
    """


class Threads:
    now = staticmethod(time.monotonic)

    def event(self) -> "_Event":
        return _Event()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        timer = threading.Timer(seconds, callback)
        timer.daemon = True
        timer.start()

    def spawn(self, steps: Steps[object]) -> None:
        def work() -> None:
            with suppress(Inherited):
                run(steps)

        threading.Thread(target=work, name="shoal", daemon=True).start()

    def finish(self, steps: Steps[object]) -> Awaitable[None]:
        run(steps)
        return _Finished()


class _Finished:
    def __await__(self) -> Generator[None, None, None]:
        yield from ()


class _Event:
    """An event for one waiter. It costs a tenth of a threading.Event, and a slot needs three."""

    def __init__(self) -> None:
        self._is_set = False
        self._unset = threading.Lock()
        self._unset.acquire()

    def set(self) -> None:
        if not self._is_set:
            self._is_set = True
            self._unset.release()

    async def wait(self, timeout: float) -> bool:
        timeout = max(0, min(timeout, threading.TIMEOUT_MAX))
        return self._is_set or self._unset.acquire(timeout=timeout)
