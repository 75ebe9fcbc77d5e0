"""What the middleware for ASGI and for WSGI share."""

import time
from collections.abc import Mapping, Sequence
from typing import ClassVar, Generic, TypeVar

from ._core.client import Client
from ._errors import Denied, Unreachable, log
from ._fields import Charge
from ._wire.reply import Reply

App = TypeVar("App")
C = TypeVar("C", bound=Client)
TakeOf = TypeVar("TakeOf")
SlotOf = TypeVar("SlotOf")
Charges = Charge | Sequence[Charge] | None

DECISION = "shoal.decision"  # the key in a request's scope or environ
DENIAL_BODY = b"Too many requests\n"


def list_of(charges: Charges) -> Sequence[Charge]:
    return [charges] if isinstance(charges, Mapping) else charges or []


def denial_headers(denied: Denied) -> dict[str, str]:
    return {"Content-Type": "text/plain", "Content-Length": str(len(DENIAL_BODY)), **denied.headers}


def empty_reply() -> Reply:
    """Return the reply for the decision of a request that has failed open."""
    return {"call": 0, "status": 200, "headers": {}, "answer": {}}


class BaseMiddleware(Generic[App, C, TakeOf, SlotOf]):
    _client_class: type[C]
    _requirement: ClassVar[str]  # for the error about another client

    def __init__(
        self,
        app: App,
        shoal: C,
        *,
        take: TakeOf | None = None,
        slot: SlotOf | None = None,
        fail_open: bool = False,
    ) -> None:
        if not isinstance(shoal, self._client_class):
            raise TypeError(f"{self._requirement}, not {shoal!r}")
        self._app = app
        self._shoal = shoal
        self._take = take
        self._slot = slot
        self._fail_open = fail_open
        self._next_warning = 0.0

    def _note_outage(self, error: Unreachable) -> None:
        """Warn that requests pass without limits, at most once a minute."""
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + 60
            log.warning("serving requests without limits: %s", error)
