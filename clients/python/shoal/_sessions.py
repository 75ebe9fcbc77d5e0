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
    """Either client has both kinds, because the server's kind keeps the slots of a request."""

    def __init__(self, endpoint: Endpoint, timeout: float) -> None:
        self.endpoint = endpoint
        self.timeout = timeout
        self._by_process: dict[int, Session] = {}
        # A session refers to its loop, so a strong reference would keep an abandoned loop open.
        self._by_loop: WeakValueDictionary[int, Session] = WeakValueDictionary()

    def of_process(self) -> Session:
        """Return the session that blocks."""
        process = os.getpid()  # a forked child must not read its parent's replies
        return self._by_process.get(process) or self._add_process(process)

    def of_loop(self) -> Session:
        """Return the session of the running event loop."""
        loop = asyncio.get_running_loop()
        return self._by_loop.get(id(loop)) or self._add_loop(loop)

    def _add_process(self, process: int) -> Session:
        for ancestor in self._by_process.copy().keys() - {process}:  # its ID may be used again
            self._by_process.pop(ancestor, None)
        session = self._create(Threads(), ThreadPool(self.endpoint))
        return self._by_process.setdefault(process, session)  # another thread may have been faster

    def _add_loop(self, loop: asyncio.AbstractEventLoop) -> Session:
        runtime, pool = Loop(loop), LoopPool(loop, self.endpoint)
        runtime.at_shutdown(pool.close)
        self._by_loop[id(loop)] = session = self._create(runtime, pool)
        # A timer that never fires makes the loop the owner, until it is closed or collected.
        loop.call_later(threading.TIMEOUT_MAX, id, session, context=contextvars.Context())
        return session

    def _create(self, runtime: Runtime, transport: Transport) -> Session:
        return Session(runtime, transport, self.timeout)
