"""Middleware for Flask, Django and other WSGI applications."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from ._blocking.client import Decision, Shoal
from ._errors import Denied, Unreachable
from ._fields import SlotRequest
from ._middleware import (
    DECISION,
    DENIAL_BODY,
    Charges,
    OutageLog,
    denial_headers,
    empty_reply,
    list_of,
)

__all__ = ["Middleware", "too_many_requests"]


class Middleware:
    """Limits the requests of an application, and answers a denial with 429.

    take and slot get a request's environ. take returns its charge or a list of charges, and slot
    the arguments of Shoal.slot. Either may return None to let the request pass. The slot is held
    until the response has been sent or its caller has hung up. The response gets the RateLimit
    headers, and the application finds the Decision in environ["shoal.decision"].

    With fail_open, requests pass at once while the sidecar is Unreachable, with an empty decision.
    """

    def __init__(
        self,
        app: WSGIApplication,
        shoal: Shoal,
        *,
        take: Callable[[WSGIEnvironment], Charges] | None = None,
        slot: Callable[[WSGIEnvironment], SlotRequest | None] | None = None,
        fail_open: bool = False,
    ) -> None:
        if not isinstance(shoal, Shoal):
            raise TypeError(f"WSGI middleware needs a Shoal, not {shoal!r}")
        self._app = app
        self._shoal = shoal
        self._take = take
        self._slot = slot
        self._fail_open = fail_open
        self._outages = OutageLog()

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        headers: list[tuple[str, str]] = []

        def start(status: str, own: list[tuple[str, str]], *exc_info: Any) -> Any:
            return start_response(status, own + headers, *exc_info)

        with ExitStack() as held:
            try:
                has_slot = self._admit(environ, headers, held)
            except Denied as denied:
                return too_many_requests(denied)(environ, start_response)
            body = self._app(environ, start)
            return _Body(body, held.pop_all()) if has_slot else body

    def _admit(
        self, environ: WSGIEnvironment, headers: list[tuple[str, str]], held: ExitStack
    ) -> bool:
        """Charge a request and take its slot. Report whether it holds one."""
        try:
            if charges := list_of(self._take and self._take(environ)):
                environ[DECISION] = decision = self._shoal.take_all(charges)
                headers.extend(decision.headers.items())
            if request := self._slot and self._slot(environ):
                slot = self._shoal.slot(**request)
                slot._fails_open = self._fail_open
                held.enter_context(slot)
                return True
        except Unreachable as error:
            if not self._fail_open:
                raise
            self._outages.note(error)
            environ.setdefault(DECISION, Decision(self._shoal, [], empty_reply()))
        return False


def too_many_requests(denied: Denied) -> WSGIApplication:
    """Return an application that answers 429. It serves as Flask's error handler for Denied."""

    def respond(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        start_response("429 Too Many Requests", list(denial_headers(denied).items()))
        return [DENIAL_BODY]

    return respond


class _Body:
    """A response that holds a slot. A generator would ignore close until it has begun."""

    def __init__(self, chunks: Iterable[bytes], held: ExitStack) -> None:
        self._chunks = chunks
        self._held = held
        if hasattr(chunks, "close"):
            held.callback(chunks.close)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._chunks)

    def close(self) -> None:
        self._held.close()
