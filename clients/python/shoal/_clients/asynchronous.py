"""The client for asyncio."""

import asyncio
import functools
import inspect
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from datetime import datetime
from typing import Any, TypeVar, Unpack, cast, overload

from .._core.leases import Lease
from .._core.runtime import Steps
from .._core.session import Session
from .._fields import Charge, Charges, Fields, Subject, charges_of, clean
from .._frameworks import check_not_streamed
from .._quota import Quota, format_as_of, quota_of
from .._request import Request
from .base import Client
from .decision import BaseDecision

F = TypeVar("F", bound=Callable[..., Awaitable[Any] | AsyncIterator[Any]])


class AsyncDecision(BaseDecision):
    """An allowed request."""

    async def settle(self, cost: float | Sequence[float]) -> None:
        """Replace the charge with the true cost, rounded up. A cost of 0 refunds it.

        After take_all, give one cost that applies to each charge, or a list with a cost for each.
        It takes effect even if the task is cancelled meanwhile. A failure of the sidecar is only
        logged, and the earlier cost may then stay charged.
        """
        await self._settle(cost)


class AsyncShoal(Client):
    """A client for asyncio. Tasks, event loops and forked processes may share it.

    A task may be cancelled at any point. Any tokens, turn or slot that the sidecar grants to its
    unfinished call are then given back. A method raises Denied if a limit denies the request, and
    ShoalError for other failures. Times are in seconds.
    """

    async def take(self, **charge: Unpack[Charge]) -> AsyncDecision:
        """Charge a request, or raise Denied.

        A leaky limit queues requests, so under such a limit this returns only when the request may
        go ahead.
        """
        charges = [clean(charge)]
        return AsyncDecision(self, charges, await self._session().sidecar.take(charges))

    async def take_all(self, charges: Sequence[Charge]) -> AsyncDecision:
        """Make up to 16 charges, together or not at all."""
        cleaned = [clean(charge) for charge in charges]
        return AsyncDecision(self, cleaned, await self._session().sidecar.take(cleaned))

    # limit and hold are plain functions that return a coroutine, so that they can count a call even
    # if it is never awaited. The middleware then fails the request, which would otherwise pass
    # without its limit.

    @overload
    def limit(self, /, **charge: Unpack[Charge]) -> Steps[AsyncDecision]: ...
    @overload
    def limit(self, charges: Charges, /) -> Steps[AsyncDecision]: ...
    def limit(self, charges: Charges | None = None, /, **charge: Any) -> Steps[AsyncDecision]:
        """Charge the request that is being served, and give its response the RateLimit headers.

        The charges of a list are made together or not at all. Outside a request that has passed
        the Middleware of shoal.asgi or shoal.wsgi, it raises RuntimeError. Without await, the
        request fails.
        """
        cleaned = charges_of(charges, charge)
        request = self._request_to_await()

        async def limit() -> AsyncDecision:
            request.unawaited -= 1
            return AsyncDecision(self, *await request.unless_gone(self._limit(request, cleaned)))

        return limit()

    def hold(self, *, wait: float = 0, ttl: float = 10, **subject: Unpack[Subject]) -> Steps[None]:
        """Take a slot for the request that is being served, until its response has ended.

        The arguments are those of slot. Like limit, it needs the middleware and await.
        """
        cleaned = clean(subject)
        request = self._request_to_await()

        async def hold() -> None:
            request.unawaited -= 1
            await request.unless_gone(self._hold(request, cleaned, wait, ttl))

        return hold()

    async def wait_for_turn(self, *, wait: float, **charge: Unpack[Charge]) -> AsyncDecision:
        """Wait until the limit has the tokens, and charge them, to pace calls to a provider.

        It raises Denied if that would take more than wait seconds. The wait goes on while the
        sidecar restarts.
        """
        cleaned = clean(charge)
        return AsyncDecision(self, [cleaned], await self._session().wait_for_turn(cleaned, wait))

    def slot(self, *, wait: float = 0, ttl: float = 10, **subject: Unpack[Subject]) -> "AsyncSlot":
        """Hold a slot of a concurrency limit, after waiting for it for up to wait seconds.

        Use the result with async with, or as a decorator. The event loop renews the slot. If the
        loop is blocked, or this process dies, the slot is freed after ttl, which is 1 to 3,600
        seconds. Entering raises Denied if no slot becomes free in time.
        """
        return AsyncSlot(self, clean(subject), wait, ttl)

    async def block(self, *, seconds: float, **subject: Unpack[Subject]) -> None:
        """Deny all requests of a key for some seconds. Its calls of wait_for_turn pause too."""
        await self.call("/block", {**subject, "seconds": seconds})

    async def quota(self, **subject: Unpack[Subject]) -> Quota:
        """Return what a key has used of its rule's quota. See Shoal.quota for the errors."""
        return quota_of(await self.call("/quota", subject))

    async def import_quota(self, *, used: int, as_of: datetime, **subject: Unpack[Subject]) -> None:
        """Raise a quota's usage to another limiter's count. See Shoal.import_quota."""
        await self.call("/import-quota", {**subject, "used": used, "as_of": format_as_of(as_of)})

    async def call(self, path: str, body: Mapping[str, object]) -> dict[str, Any]:
        """Make any call of the JSON API, such as /peek, /usage or /reset."""
        return await self._call(path, body)

    def _session(self) -> Session:
        return self._sessions.of_loop()

    def _request_to_await(self) -> Request:
        request = self._current_request()
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            raise TypeError(
                "a plain def can't await AsyncShoal; use async def, or a Shoal"
            ) from None
        request.unawaited += 1
        return request


class AsyncSlot:
    """Holds a slot during an async with statement, or each run of a decorated async def."""

    def __init__(self, shoal: AsyncShoal, subject: Fields, wait: float, ttl: float) -> None:
        self._shoal = shoal
        self._request = subject, wait, ttl
        # Tasks may share this object. All its leases are for the same rule and key, so a task that
        # leaves may release any of them.
        self._held: list[tuple[Session, Lease]] = []

    async def __aenter__(self) -> None:
        session = self._shoal._session()
        self._held.append((session, await session.acquire(*self._request)))

    async def __aexit__(self, *exception: object) -> None:
        session, lease = self._held.pop()
        await session.leases.end(lease)

    def __call__(self, function: F) -> F:
        # Each run has its own AsyncSlot, because a lease belongs to one event loop.
        async def call(*args: Any, **kwargs: Any) -> Any:
            async with AsyncSlot(self._shoal, *self._request):
                result = await cast(Awaitable[Any], function(*args, **kwargs))
            check_not_streamed(function, result)
            return result

        async def generate(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
            items = cast(AsyncGenerator[Any, None], function(*args, **kwargs))
            async with AsyncSlot(self._shoal, *self._request), aclosing(items):
                async for item in items:
                    yield item

        if inspect.isasyncgenfunction(function):
            return cast(F, functools.wraps(function)(generate))
        if inspect.iscoroutinefunction(inspect.unwrap(function, stop=inspect.iscoroutinefunction)):
            return cast(F, functools.wraps(function)(call))
        raise TypeError(f"AsyncShoal.slot can't limit the blocking {function!r}; use Shoal.slot")
