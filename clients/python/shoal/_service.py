"""What all requests of one middleware share."""

import ipaddress
import time

from ._errors import Unreachable, log

_OUTAGE_WARNING_INTERVAL = 60


class Service:
    """Knows whether requests fail open, and which warnings were logged.

    It needs no lock, because the worst that racing threads can do is to log a warning twice.
    """

    def __init__(self, fails_open: bool) -> None:
        self.fails_open = fails_open
        self._next_outage_warning = 0.0
        self._has_warned_of_proxy = False

    def raise_unless_failing_open(self, error: Unreachable) -> None:
        if not self.fails_open:
            raise error
        if time.monotonic() >= self._next_outage_warning:
            self._next_outage_warning = time.monotonic() + _OUTAGE_WARNING_INTERVAL
            log.warning("serving requests without limits: %s", error)

    def check_proxy(self, address: str | None, forwarded_for: str) -> None:
        """Warn once if a request that has passed a proxy is counted by that proxy's address."""
        if self._has_warned_of_proxy:
            return
        if address and str(address) in forwarded_for:  # the address was taken from the header
            return
        if _is_public(address):  # probably no proxy, but a client that has sent the header itself
            return
        self._has_warned_of_proxy = True
        log.warning(
            "a request comes through a proxy that isn't trusted, so all its clients share one"
            " bucket; ignore this if %r is a client that has set X-Forwarded-For itself; trust only"
            " your own proxy, with ProxyFix or uvicorn's --forwarded-allow-ips",
            address,
        )


def _is_public(address: str | None) -> bool:
    try:
        return ipaddress.ip_address(address or "").is_global
    except ValueError:  # the peer of a Unix socket has no address
        return False
