"""A socket that carries one call at a time."""

import socket
import time

from .._wire.endpoint import Endpoint
from .._wire.idle import has_input
from .._wire.plain import PlainWire
from .._wire.reply import Reply, Wire, WireError
from .._wire.stream import StreamWire

_READ_SIZE = 16 << 10
_TIMEOUT_PRECISION = 0.005  # spares most calls the system call that sets a timeout


class Connection:
    """Its methods raise OSError or WireError. After any exception, it must be closed."""

    def __init__(self, endpoint: Endpoint, connected: socket.socket) -> None:
        self._endpoint = endpoint
        self._socket = connected
        self._wire: Wire = PlainWire(endpoint)
        self._timeout = -1.0
        self._calls = 0

    def __del__(self) -> None:
        self.close()  # a client has no close method, so this is no leak to warn about

    def close(self) -> None:
        self._socket.close()

    def prepare(self, deadline: float) -> None:
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._endpoint.is_tls:
            self._set_deadline(deadline)
            host = self._endpoint.host
            self._socket = self._endpoint.tls.wrap_socket(self._socket, server_hostname=host)

    def upgrade(self, deadline: float) -> None:
        self._wire = wire = StreamWire(self._socket.getsockname()[1])
        self._set_deadline(deadline)
        self._socket.sendall(wire.upgrade(self._endpoint))
        while not wire.is_upgraded:
            self._receive(deadline)

    def is_usable(self) -> bool:
        return self._wire.accepted is None and not has_input(self._socket.fileno())

    def exchange(self, path: str, body: str, deadline: float) -> Reply | None:
        """Make a call. None means that the sidecar hasn't looked at it."""
        number = self._calls
        self._calls += 1
        self._set_deadline(deadline)
        self._socket.sendall(self._wire.encode(path, body))
        while self._wire.accepted is None or number < self._wire.accepted:
            for reply in self._receive(deadline):
                if reply["call"] != number:
                    raise WireError("a reply belongs to no call")
                return reply
        return None

    def _receive(self, deadline: float) -> list[Reply]:
        self._set_deadline(deadline)
        return self._wire.decode(self._socket.recv(_READ_SIZE))

    def _set_deadline(self, deadline: float) -> None:
        timeout = time_left(deadline)
        if not timeout <= self._timeout <= timeout + 2 * _TIMEOUT_PRECISION:
            self._timeout = timeout + _TIMEOUT_PRECISION
            self._socket.settimeout(self._timeout)


def time_left(deadline: float) -> float:
    seconds = deadline - time.monotonic()
    if seconds <= 0:
        raise TimeoutError("timed out")
    return seconds


def is_interruption(error: Exception, deadline: float) -> bool:
    """Report whether error is a job's own timeout, raised by a signal handler."""
    is_early = time.monotonic() < deadline - _TIMEOUT_PRECISION
    return isinstance(error, TimeoutError) and error.errno is None and is_early
