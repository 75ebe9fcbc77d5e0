"""Where the sidecar is."""

import errno
import ssl
from urllib.parse import quote, urlsplit

from .._errors import ShoalError, Unreachable
from .reply import WireError

# A connection that has been idle for this many seconds isn't reused. A proxy may have closed it
# unnoticed while this process was frozen, as on AWS Lambda. A call sent on it would then fail, and
# couldn't be repeated, because the client can't know whether the sidecar has charged it.
IDLE_TIMEOUT = 2

_SHORTAGES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class Endpoint:
    def __init__(self, url: str, token: str) -> None:
        self._url = url.strip().rstrip("/")
        parts = urlsplit(self._url)
        if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
            raise ValueError(f"Shoal's URL is {url!r}; write it like http://127.0.0.1:7480")
        token = token.strip()
        if not token.isprintable():
            raise ValueError("Shoal's token has a line break or a control character; remove it")
        self.is_tls = parts.scheme == "https"
        self.host = parts.hostname
        self.port = parts.port or (443 if self.is_tls else 80)
        self._prefix = quote(parts.path, safe="/%")
        self._headers = f"Host: {parts.netloc}\r\nShoal-Token: {token}\r\n"
        self._tls: ssl.SSLContext | None = None

    @property
    def tls(self) -> ssl.SSLContext:
        # gevent's monkey patching replaces ssl.SSLContext. A context that was made before the
        # patching can't wrap gevent's sockets, so make a new one if the class has changed.
        if not isinstance(self._tls, ssl.SSLContext):
            self._tls = ssl.create_default_context()
        return self._tls

    def request(self, path: str, headers: str, body: str = "") -> bytes:
        """Return a POST request. Each of the headers ends with CRLF, and body is ASCII."""
        return (
            f"POST {self._prefix}{path} HTTP/1.1\r\n"
            f"{self._headers}{headers}Content-Length: {len(body)}\r\n\r\n{body}"
        ).encode()

    def no_connection(self, path: str, cause: OSError) -> ShoalError:
        # Users fail open on Unreachable. A timeout or a lack of file descriptors may come from an
        # overload, when the limits are needed most, so those give a plain ShoalError.
        is_overload = isinstance(cause, TimeoutError) or cause.errno in _SHORTAGES
        kind = ShoalError if is_overload else Unreachable
        return kind(f"{path}: no connection to {self._url}: {cause}")

    def no_answer(self, path: str, cause: object) -> ShoalError:
        status = cause.http_status if isinstance(cause, WireError) else None
        return ShoalError(f"{path}: no answer from Shoal at {self._url}: {cause}", status)
