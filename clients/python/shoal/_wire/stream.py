"""The stream: a line for each call, and replies in any order. See docs/internals/stream.md."""

import json
import time

from .endpoint import Endpoint
from .plain import MAX_REPLY_SIZE, parse_response
from .reply import Reply, WireError

# A stream or an upgrade that is silent for this long may lead to a frozen sidecar, whereas
# another connection may reach a healthy one.
SILENCE_TIMEOUT = 1
_UPGRADE_INTERVAL = 10


class StreamWire:
    """Begins with an upgrade. No call may be sent before is_upgraded is set."""

    def __init__(self, local_port: int) -> None:
        self.accepted: int | None = None
        self.is_upgraded = False
        self._local_port = local_port
        self._received = b""

    @staticmethod
    def upgrade(endpoint: Endpoint) -> bytes:
        return endpoint.request("/stream", "Connection: Upgrade\r\nUpgrade: shoal\r\n")

    def encode(self, path: str, body: str) -> bytes:
        return f"{path} {body}\n".encode()

    def decode(self, data: bytes) -> list[Reply]:
        if not data:
            raise WireError("the connection has ended")
        self._received += data
        if not self.is_upgraded and not self._read_upgrade():
            return []
        lines, _, self._received = self._received.rpartition(b"\n")
        if len(self._received) > MAX_REPLY_SIZE:
            raise WireError("a line is too long")
        try:
            return self._read_lines(lines.decode())
        except (ValueError, LookupError, TypeError) as error:
            raise WireError(f"a line is malformed: {lines[:200]!r}") from error

    def _read_upgrade(self) -> bool:
        parsed = parse_response(self._received, has_ended=False)
        if parsed is None:
            return False
        response, _, self._received = parsed
        if response.status != 101:
            raise WireError("the upgrade was refused")
        if response.getheader("Shoal-Client-Port") != str(self._local_port):
            raise WireError("a proxy is in between, which must go on balancing single calls")
        self.is_upgraded = True
        return True

    def _read_lines(self, lines: str) -> list[Reply]:
        replies = []
        for line in json.loads("[" + lines.replace("\n", ",") + "]"):  # faster than one by one
            if "accepted" in line:
                self.accepted = int(line["accepted"])
            elif (
                type(line["call"]) is type(line["status"]) is int
                and type(line["headers"]) is type(line["answer"]) is dict
            ):
                replies.append(line)
            else:
                raise TypeError("a field has the wrong type")
        return replies


class Upgrades:
    """Remembers whether the way to the sidecar carries streams."""

    def __init__(self) -> None:
        self.are_refused = False
        self._next_try = 0.0

    def note_refusal(self) -> None:
        self.are_refused = True
        self._next_try = time.monotonic() + _UPGRADE_INTERVAL

    def note_success(self) -> None:
        self.are_refused = False

    def claim_try(self) -> bool:
        """Report whether the caller should try an upgrade again, which no call may wait for."""
        if time.monotonic() < self._next_try:
            return False
        self._next_try = time.monotonic() + _UPGRADE_INTERVAL
        return True
