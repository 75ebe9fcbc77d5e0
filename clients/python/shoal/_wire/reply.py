"""What both protocols deliver."""

from typing import Any, Protocol, TypedDict


class Reply(TypedDict):
    call: int  # the calls of a connection are numbered from 0
    status: int
    headers: dict[str, str]  # those about limits, in lower case
    answer: dict[str, Any]


class WireError(Exception):
    """The connection has ended, or its bytes make no sense."""

    def __init__(self, message: str, http_status: int | None = None) -> None:
        super().__init__(message)
        self.http_status = http_status


class Wire(Protocol):
    """The protocol of one connection."""

    accepted: int | None  # once set, the sidecar looks at no call with this number or a higher one

    def encode(self, path: str, body: str) -> bytes: ...

    def decode(self, data: bytes) -> list[Reply]:
        """Return the replies that data completes, or raise WireError. b"" is the end."""
