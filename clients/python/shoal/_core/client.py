"""What both clients share."""

import math
import os
from abc import ABC, abstractmethod
from collections.abc import Hashable, Mapping

from .._fields import Fields, clean
from .._wire.endpoint import Endpoint
from .runtime import Runtime, Transport
from .session import Session


class Client(ABC):
    def __init__(
        self, url: str | None = None, token: str | None = None, timeout: float = 15
    ) -> None:
        """Create a client, which connects at its first call.

        url defaults to $SHOAL_URL or http://127.0.0.1:7480, and token to $SHOAL_API_TOKEN.
        timeout is the seconds that one call may take; a waiting call adds its wait. The default
        suits an overloaded sidecar, which can wait 10 s for its peers, and then for the CPU.
        """
        if not 0 < timeout < math.inf:
            raise ValueError(f"the timeout is {timeout!r}; give a number of seconds above 0")
        self._endpoint = Endpoint(
            url or os.environ.get("SHOAL_URL") or "http://127.0.0.1:7480",
            token or os.environ.get("SHOAL_API_TOKEN", ""),
        )
        self._timeout = timeout
        self._sessions: dict[Hashable, Session] = {}  # by process ID or event loop
        self._make_session = Session  # shoal.testing replaces it

    @abstractmethod
    def _session(self) -> Session:
        """Return the session of the caller's process or event loop."""

    def _add_session(self, owner: Hashable, runtime: Runtime, transport: Transport) -> Session:
        session = self._make_session(runtime, transport, self._timeout)
        return self._sessions.setdefault(owner, session)  # another thread may have been faster

    async def _call(self, path: str, body: Mapping[str, object]) -> Fields:
        if not (path.startswith("/") and path[1:].isalpha()):  # a line break would add a call
            raise ValueError(f"the path is {path!r}; write it like /usage")
        fields = clean(body)
        wait = fields.get("wait")
        timeout = self._timeout + (max(0, wait) if isinstance(wait, (int, float)) else 0)
        return await self._session().sidecar.call(path, fields, timeout)
