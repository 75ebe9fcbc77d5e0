"""The types that plain HTTP and the stream have in common."""

from typing import Any, Protocol, TypedDict


class Reply(TypedDict):
    call: int  # the calls of a connection are numbered from 0
    status: int
    headers: dict[str, str]  # only the rate limit headers, with names in lower case
    answer: dict[str, Any]


class WireError(Exception):
    """The connection has ended, or its bytes make no sense."""

    def __init__(self, message: str, http_status: int | None = None) -> None:
        super().__init__(message)
        self.http_status = http_status


class Wire(Protocol):
    """The protocol of one connection."""

    # None until the sidecar announces the end of the connection. It then answers only the calls
    # below this number, and ignores the others, which may be sent again.
    accepted: int | None

    def encode(self, path: str, body: str) -> bytes: ...

    def decode(self, data: bytes) -> list[Reply]:
        """Return the replies that data completes, or raise WireError. b"" means end of file."""
