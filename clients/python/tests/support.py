"""What the tests share."""

import asyncio
import time
import uuid
from collections.abc import Callable
from contextlib import AbstractContextManager
from unittest.mock import patch

from shoal import Shoal
from shoal._wire.stream import StreamWire

PATIENCE = 60  # much longer than any step takes
LONG_TTL = 3600  # so that a leaked slot doesn't lapse

_observer = Shoal()


def new_key() -> str:
    return uuid.uuid4().hex


def used(rule: str, key: str) -> int:
    """Return the tokens or the slots that a key uses."""
    return int(_observer.call("/usage", {"rule": rule, "key": key})["limits"][0]["used"])


def waiting(rule: str, key: str) -> int:
    """Return the callers that have a place in a key's line."""
    return int(_observer.call("/usage", {"rule": rule, "key": key})["waiting"])


def plain_http() -> AbstractContextManager[object]:
    """Make the sidecar refuse the upgrades of new clients."""
    return patch.object(StreamWire, "upgrade", staticmethod(lambda to: to.request("/stream", "")))


def wait_until(is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_done():
        assert time.monotonic() < deadline, "the state was not reached"
        time.sleep(0.002)


async def until(is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_done():
        assert time.monotonic() < deadline, "the state was not reached"
        await asyncio.sleep(0.002)
