"""The exceptions, and the log for failures that raise none."""

import logging

log = logging.getLogger("shoal")


class Denied(Exception):
    """A limit has denied the request. This is no ShoalError, so catching those admits nobody."""

    def __init__(self, retry_after: float | None, headers: dict[str, str]) -> None:
        super().__init__(retry_after, headers)  # job queues pickle exceptions by their args
        self.retry_after = retry_after  # in seconds; None if waiting would not help
        self.headers = headers  # Retry-After and RateLimit, for your own response

    def __str__(self) -> str:
        if self.retry_after is None:
            return "denied by a limit; waiting would not help"
        return f"denied by a limit; retry after {self.retry_after} s"


class ShoalError(Exception):
    """A call is invalid, or the sidecar could not decide, or has not answered."""

    def __init__(self, message: str, http_status: int | None = None) -> None:
        super().__init__(message)
        self.http_status = http_status  # None without an answer


class Unreachable(ShoalError):
    """The sidecar isn't there, so nothing was charged. A timeout is never this error."""


def is_mistake(error: ShoalError) -> bool:
    """Report whether repeating the call would only repeat the error."""
    return error.http_status is not None and error.http_status < 500
