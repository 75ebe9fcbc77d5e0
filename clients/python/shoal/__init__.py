"""The client of Shoal's sidecar.

    shoal = Shoal()  # or AsyncShoal()
    shoal.take(rule="api", key="alice")  # raises Denied
    with shoal.slot(rule="exports", key="acme", wait=60):
        export()

Routes call limit and hold, under the Middleware of shoal.asgi or shoal.wsgi. shoal.testing has a
fake. All times are in seconds.
The manual is docs/python.md in github.com/shoal-dev/shoal.
"""

from ._clients.asynchronous import AsyncDecision, AsyncShoal, AsyncSlot
from ._clients.blocking import Decision, Shoal, Slot
from ._errors import Denied, ShoalError, Unreachable
from ._fields import Charge, Subject
from ._quota import Quota
from ._retry_after import retry_after

__all__ = [
    "AsyncDecision",
    "AsyncShoal",
    "AsyncSlot",
    "Charge",
    "Decision",
    "Denied",
    "Quota",
    "Shoal",
    "ShoalError",
    "Slot",
    "Subject",
    "Unreachable",
    "retry_after",
]
