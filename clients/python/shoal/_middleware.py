"""What the middleware for ASGI and for WSGI share."""

import time
from collections.abc import Mapping, Sequence

from ._errors import Denied, Unreachable, log
from ._fields import Charge
from ._wire.reply import Reply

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


class OutageLog:
    """Warns that requests pass without limits, at most once a minute."""

    def __init__(self) -> None:
        self._next_warning = 0.0

    def note(self, error: Unreachable) -> None:
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + 60
            log.warning("serving requests without limits: %s", error)
