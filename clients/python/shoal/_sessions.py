"""The sessions of a client: one for each process, and one for each event loop."""

import asyncio
import contextvars
import os
import threading
from weakref import WeakValueDictionary

from ._asyncio.pool import Pool as LoopPool
from ._asyncio.runtime import Loop
from ._blocking.pool import Pool as ThreadPool
from ._blocking.runtime import Threads
from ._core.runtime import Runtime, Transport
from ._core.session import Session
from ._wire.endpoint import Endpoint


class Sessions:
    """Creates sessions on demand.

    Shoal and AsyncShoal each need both kinds, because the server decides which kind renews a
    request's slots: the process's session under WSGI, and the event loop's under ASGI.
    """

    def __init__(self, endpoint: Endpoint, timeout: float) -> None:
        self.endpoint = endpoint
        self.timeout = timeout
        self._by_process: dict[int, Session] = {}
        # A session refers to its loop, so a strong reference would keep an abandoned loop open.
        self._by_loop: WeakValueDictionary[int, Session] = WeakValueDictionary()

    def of_process(self) -> Session:
        """Return this process's session, whose calls block the thread."""
        # A forked child needs its own sockets, or it would read its parent's replies.
        process = os.getpid()
        return self._by_process.get(process) or self._add_process(process)

    def of_loop(self) -> Session:
        """Return the session of the running event loop."""
        loop = asyncio.get_running_loop()
        return self._by_loop.get(id(loop)) or self._add_loop(loop)

    def _add_process(self, process: int) -> Session:
        # Drop the sessions that a fork has inherited. A later child could get an ancestor's process
        # ID, and would then use that ancestor's sockets.
        for ancestor in self._by_process.copy().keys() - {process}:
            self._by_process.pop(ancestor, None)
        session = self._create(Threads(), ThreadPool(self.endpoint))
        return self._by_process.setdefault(process, session)  # another thread may have been faster

    def _add_loop(self, loop: asyncio.AbstractEventLoop) -> Session:
        runtime, pool = Loop(loop), LoopPool(loop, self.endpoint)
        runtime.at_shutdown(pool.close)
        self._by_loop[id(loop)] = session = self._create(runtime, pool)
        # _by_loop holds the session only weakly. This timer never fires, but its argument keeps the
        # session alive until the loop is closed or collected.
        loop.call_later(threading.TIMEOUT_MAX, id, session, context=contextvars.Context())
        return session

    def _create(self, runtime: Runtime, transport: Transport) -> Session:
        return Session(runtime, transport, self.timeout)
