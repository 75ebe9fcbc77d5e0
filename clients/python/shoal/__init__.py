"""The client of Shoal's sidecar.

    shoal = Shoal()  # or AsyncShoal()
    shoal.take(rule="api", key="alice")  # raises Denied
    with shoal.slot(rule="exports", key="acme", wait=60):
        export()

All times are in seconds. shoal.asgi and shoal.wsgi have middleware, and shoal.testing has a fake.
The manual is docs/python.md in github.com/shoal-dev/shoal.
"""

from ._asyncio.client import AsyncDecision, AsyncShoal, AsyncSlot
from ._blocking.client import Decision, Shoal, Slot
from ._errors import Denied, ShoalError, Unreachable
from ._fields import Charge, SlotRequest, Subject
from ._retry_after import retry_after

__all__ = [
    "AsyncDecision",
    "AsyncShoal",
    "AsyncSlot",
    "Charge",
    "Decision",
    "Denied",
    "Shoal",
    "ShoalError",
    "Slot",
    "SlotRequest",
    "Subject",
    "Unreachable",
    "retry_after",
]
