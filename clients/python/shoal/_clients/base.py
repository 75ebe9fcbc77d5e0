"""What both clients share."""

import math
import os
import re
from abc import ABC, abstractmethod
from collections.abc import Mapping

from .._core.session import Session
from .._errors import Unreachable
from .._fields import Fields, clean
from .._request import Request, current_request
from .._sessions import Sessions
from .._wire.endpoint import Endpoint
from .._wire.reply import Reply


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
        endpoint = Endpoint(
            url or os.environ.get("SHOAL_URL") or "http://127.0.0.1:7480",
            token or os.environ.get("SHOAL_API_TOKEN", ""),
        )
        # shoal.testing.fake patches these two attributes.
        self._sessions = Sessions(endpoint, timeout)
        self._current_request = current_request

    @abstractmethod
    def _session(self) -> Session:
        """Return the session of the caller's process or event loop."""

    async def _limit(self, request: Request, charges: list[Fields]) -> tuple[list[Fields], Reply]:
        """Charge a request. Return the charges and the reply, both empty after failing open."""
        for charge in charges:
            request.check_address(charge)
        try:
            reply = await self._session().sidecar.take(charges)
        except Unreachable as error:
            request.service.raise_unless_failing_open(error)
            return [], {"call": 0, "status": 200, "headers": {}, "answer": {}}
        request.add_headers(reply["headers"])
        return charges, reply

    async def _hold(self, request: Request, subject: Fields, wait: float, ttl: float) -> None:
        request.check_address(subject)
        try:
            slot = await self._session().take_slot(subject, wait, ttl, request.service.fails_open)
        except Unreachable as error:
            request.service.raise_unless_failing_open(error)
            return
        request.keep(self._sessions, slot, ttl)
        if request.has_ended:
            raise RuntimeError("the request has ended while hold waited, so it has no slot")

    async def _call(self, path: str, body: Mapping[str, object]) -> Fields:
        if not re.fullmatch("/[A-Za-z-]+", path):  # a line break would inject a second call
            raise ValueError(f"the path is {path!r}; write it like /usage")
        fields = clean(body)
        wait = fields.get("wait")
        timeout = self._sessions.timeout + (max(0, wait) if isinstance(wait, (int, float)) else 0)
        return await self._session().sidecar.call(path, fields, timeout)
