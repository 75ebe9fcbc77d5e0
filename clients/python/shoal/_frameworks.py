"""What the client knows about Starlette, Flask and Django. It imports none of them."""

import inspect
import traceback
from typing import Any

from ._errors import Denied

# The modules in which the frameworks call a route, and turn its uncaught exception into a 500.
_DISPATCHERS = (
    "starlette.routing",
    "starlette.middleware.errors",
    "flask.app",
    "django.core.handlers",
)


def has_reached_framework(denied: Denied) -> bool:
    """Report whether denied has propagated out of the application's code, into the framework.

    A traceback has only the frames between the raise and the except that caught it. So it includes
    a frame of the framework only if the application hasn't caught the denial itself.
    """
    frames = traceback.walk_tb(denied.__traceback__)
    return any(frame.f_globals.get("__name__", "").startswith(_DISPATCHERS) for frame, _ in frames)


def check_not_streamed(function: object, result: object) -> None:
    """Raise TypeError if a function that slot decorates has left its work to a stream."""
    body = result[0] if type(result) is tuple and result else result  # Flask's (body, status)
    if inspect.isgenerator(body) or inspect.isasyncgen(body) or _is_streamed_response(body):
        raise TypeError(
            f"{function!r} has returned a stream, which would run after its slot has ended."
            " In a route, call hold. Elsewhere, decorate the generator itself"
        )


def _is_streamed_response(response: Any) -> bool:
    """Report whether a response produces its body later. Sending a finished file doesn't count."""
    modules = {kind.__module__ for kind in type(response).__mro__}
    if "starlette.responses" in modules:
        return hasattr(response, "body_iterator")
    if "werkzeug.wrappers.response" in modules:
        return bool(response.is_streamed and not response.direct_passthrough)
    if "django.http.response" in modules:
        return bool(response.streaming and not hasattr(response, "file_to_stream"))
    return False
