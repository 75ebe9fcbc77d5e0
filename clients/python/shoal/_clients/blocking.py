"""The client for threads, forked workers and gevent."""

import functools
import inspect
import os
from collections.abc import Callable, Generator, Mapping, Sequence
from datetime import datetime
from typing import Any, ParamSpec, TypeVar, Unpack, cast, overload

from .._core.leases import Lease
from .._core.runtime import run
from .._core.session import Session
from .._fields import Charge, Charges, Fields, Subject, charges_of, clean
from .._frameworks import check_not_streamed
from .._quota import Quota, format_as_of, quota_of
from .._request import Request
from .base import Client
from .decision import BaseDecision

P = ParamSpec("P")
T = TypeVar("T")


class Decision(BaseDecision):
    """An allowed request."""

    def settle(self, cost: float | Sequence[float]) -> None:
        """Replace the charge with the true cost, rounded up. A cost of 0 refunds it.

        After take_all, give one cost that applies to each charge, or a list with a cost for each. A
        failure of the sidecar is only logged, because your work is done by then; the earlier cost
        may stay charged.
        """
        run(self._settle(cost))


class Shoal(Client):
    """A client, which threads and forked processes may share. Its methods block.

    A method raises Denied if a limit denies the request, and ShoalError for other failures. Times
    are in seconds.
    """

    def take(self, **charge: Unpack[Charge]) -> Decision:
        """Charge a request, or raise Denied.

        A leaky limit queues requests, so under such a limit this returns only when the request may
        go ahead.
        """
        charges = [clean(charge)]
        return Decision(self, charges, run(self._session().sidecar.take(charges)))

    def take_all(self, charges: Sequence[Charge]) -> Decision:
        """Make up to 16 charges, together or not at all."""
        cleaned = [clean(charge) for charge in charges]
        return Decision(self, cleaned, run(self._session().sidecar.take(cleaned)))

    @overload
    def limit(self, /, **charge: Unpack[Charge]) -> Decision: ...
    @overload
    def limit(self, charges: Charges, /) -> Decision: ...
    def limit(self, charges: Charges | None = None, /, **charge: Any) -> Decision:
        """Charge the request that is being served, and give its response the RateLimit headers.

        The charges of a list are made together or not at all. Outside a request that has passed
        the Middleware of shoal.wsgi or shoal.asgi, it raises RuntimeError.
        """
        return Decision(self, *run(self._limit(self._request(), charges_of(charges, charge))))

    def hold(self, *, wait: float = 0, ttl: float = 10, **subject: Unpack[Subject]) -> None:
        """Take a slot for the request that is being served, until its response has ended.

        The arguments are those of slot. Like limit, it needs the middleware.
        """
        run(self._hold(self._request(), clean(subject), wait, ttl))

    def wait_for_turn(self, *, wait: float, **charge: Unpack[Charge]) -> Decision:
        """Wait until the limit has the tokens, and charge them, to pace calls to a provider.

        It raises Denied if that would take more than wait seconds. The wait goes on while the
        sidecar restarts.
        """
        cleaned = clean(charge)
        return Decision(self, [cleaned], run(self._session().wait_for_turn(cleaned, wait)))

    def slot(self, *, wait: float = 0, ttl: float = 10, **subject: Unpack[Subject]) -> "Slot":
        """Hold a slot of a concurrency limit, after waiting for it for up to wait seconds.

        Use the result in a with statement, or as a decorator. A thread renews the slot. If this
        process dies or freezes, the slot is freed after ttl, which is 1 to 3,600 seconds. Entering
        raises Denied if no slot becomes free in time.
        """
        return Slot(self, clean(subject), wait, ttl)

    def block(self, *, seconds: float, **subject: Unpack[Subject]) -> None:
        """Deny all requests of a key for some seconds. Its calls of wait_for_turn pause too."""
        self.call("/block", {**subject, "seconds": seconds})

    def quota(self, **subject: Unpack[Subject]) -> Quota:
        """Return what a key has used of its rule's quota, and when the period ends.

        It charges nothing. It raises a ShoalError whose http_status is 422 if the rule has no
        quota, or 503 if the exact count isn't available, as during a failover; then try again.
        """
        return quota_of(self.call("/quota", subject))

    def import_quota(self, *, used: int, as_of: datetime, **subject: Unpack[Subject]) -> None:
        """Raise the usage of a quota to the count that another limiter had at the time as_of.

        It never lowers the usage, and is safe to repeat. as_of needs a time zone. It raises the
        errors of quota, and a ShoalError with the http_status 409 if as_of isn't in the current
        period.
        """
        self.call("/import-quota", {**subject, "used": used, "as_of": format_as_of(as_of)})

    def call(self, path: str, body: Mapping[str, object]) -> dict[str, Any]:
        """Make any call of the JSON API, such as /peek, /usage or /reset."""
        return run(self._call(path, body))

    def _session(self) -> Session:
        return self._sessions.of_process()

    def _request(self) -> Request:
        request = self._current_request()
        if request.is_on_server_loop():
            raise TypeError(
                "a Shoal would block all requests here; in an async def, use AsyncShoal"
            )
        return request


class Slot:
    """Holds a slot during a with statement, or each run of a decorated function or generator."""

    def __init__(self, shoal: Shoal, subject: Fields, wait: float, ttl: float) -> None:
        self._shoal = shoal
        self._request = subject, wait, ttl
        # Threads may share this object. All its leases are for the same rule and key, so a thread
        # that leaves may release any of them.
        self._held: list[tuple[int, Session, Lease]] = []

    def __enter__(self) -> None:
        session = self._shoal._session()
        lease = run(session.acquire(*self._request))
        self._held.append((os.getpid(), session, lease))

    def __exit__(self, *exception: object) -> None:
        process, session, lease = self._held.pop()
        if process == os.getpid():  # a forked child leaves the slot to its parent
            session.leases.end(lease)

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        advice = f"Shoal.slot can't limit the asynchronous {function!r}; use AsyncShoal.slot"
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(advice)

        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                result = function(*args, **kwargs)
            if inspect.iscoroutine(result):  # another decorator has hidden an async def
                result.close()
                raise TypeError(advice)
            check_not_streamed(function, result)
            return result

        def generate(*args: P.args, **kwargs: P.kwargs) -> Generator[Any, Any, Any]:
            with self:
                return (yield from cast(Generator[Any, Any, Any], function(*args, **kwargs)))

        wrapper = generate if inspect.isgeneratorfunction(function) else call
        return cast(Callable[P, T], functools.wraps(function)(wrapper))
