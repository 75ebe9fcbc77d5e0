"""The request that is being served. Middleware provides it, and limit and hold add to it."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import TypeVar

from ._core.answers import on_denial
from ._core.leases import Lease, Leases
from ._errors import Denied
from ._fields import Fields
from ._frameworks import has_reached_framework
from ._headers import Headers
from ._service import Service
from ._sessions import Sessions

T = TypeVar("T")

DECISION = "shoal.decision"  # the key of the middleware's decision in a request's scope or environ

# A route may run in another thread or task, which has only a copy of the context. The middleware
# wouldn't see a variable that is set there, so limit and hold modify this shared Request instead.
current: ContextVar["Request | None"] = ContextVar("shoal.request", default=None)


class Request(ABC):
    """The state of one request. A with statement on it makes it the current request."""

    def __init__(self, service: Service) -> None:
        self.service = service
        self.has_response = False
        self.has_ended = False
        self.unawaited = 0  # the calls of AsyncShoal.limit and hold that nobody has awaited yet
        # A denial that the framework has turned into a 500. The middleware withholds that response,
        # and sends the denial's 429 instead.
        self.withheld: Denied | None = None
        # The request's slots. Several threads may call end at once, so each lease is released by
        # the thread that pops it.
        self.leases: list[tuple[Leases, Lease]] = []
        self._headers = Headers()
        self._denials: list[Denied] = []

    def __enter__(self) -> None:
        self._outer_request = current.set(self)
        self._outer_listener = on_denial.set(self.note_denial)

    def __exit__(self, *exception: object) -> None:
        # ContextVar.reset fails in another context, as when garbage collection closes a coroutine.
        with suppress(ValueError):
            on_denial.reset(self._outer_listener)
            current.reset(self._outer_request)

    @abstractmethod
    def forwarded_for(self) -> str:
        """Return the header X-Forwarded-For, or an empty text."""

    def check_address(self, subject: Fields) -> None:
        if "address" in subject and (forwarded_for := self.forwarded_for()):
            self.service.check_proxy(subject["address"], forwarded_for)

    def is_on_server_loop(self) -> bool:
        """Report whether the caller runs on the event loop that serves all requests."""
        return False

    def unless_gone(self, wait: Awaitable[T]) -> Awaitable[T]:
        """Await wait, but raise Denied if the client hangs up. WSGI can't detect a hang-up."""
        return wait

    # The response

    def add_headers(self, headers: Mapping[str, str]) -> None:
        if not self.has_response:  # later headers can't be sent, as on an open WebSocket
            self._headers.add(headers)

    def begin_response(self, own: list[tuple[str, str]]) -> list[tuple[str, str]]:
        """Return the response's own headers, with those of the checks in lower case."""
        if self.unawaited:
            raise RuntimeError("AsyncShoal.limit or hold was called without await; add it")
        self.has_response = True
        # The denials' tracebacks refer to this request, a cycle that would keep it in memory.
        self._denials.clear()
        return self._headers.beside(own)

    def note_denial(self, denied: Denied) -> None:
        """Remember a denial that may reach the framework."""
        if not (self.has_response or self.has_ended):
            self._denials.append(denied)

    def withhold_error(self) -> bool:
        """Report whether an uncaught denial has caused the 500. If so, store it in withheld."""
        denials, self._denials = self._denials, []
        self.withheld = next(filter(has_reached_framework, denials), None)
        return self.withheld is not None

    # Slots

    @abstractmethod
    def keep(self, sessions: Sessions, slot: Fields, ttl: float) -> None:
        """Renew a slot until the request ends, and then release it. Any thread may call this.

        The lease goes to the session that suits the server, which may not be the caller's. Under
        WSGI, the event loop of an async view ends before the response does, so it couldn't renew
        the slot. Under ASGI, a blocking release would stall the server's event loop.
        """

    def _begin_lease(self, leases: Leases, slot: Fields, ttl: float) -> None:
        self.leases.append((leases, leases.begin(slot, ttl)))
        if self.has_ended:  # the request has ended while a task or thread waited for this slot
            self.end()

    def end(self) -> list[Awaitable[object]]:
        """Begin the releases, which go on even if nobody awaits them."""
        self.has_ended = True
        releases = []
        while self.leases:
            with suppress(IndexError):  # another thread has popped the last one
                leases, lease = self.leases.pop()
                releases.append(leases.end(lease))
        return releases


def current_request() -> Request:
    request = current.get()
    if request is None or request.has_ended:
        raise RuntimeError(
            "no request is being served. Add the Middleware of shoal.asgi or shoal.wsgi, and call"
            " limit and hold inside a route. Elsewhere, use take and slot"
        )
    return request
