"""What the logic needs from threads or from asyncio."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, TypeVar

from .._wire.reply import Reply

T = TypeVar("T")
Steps = Coroutine[Any, Any, T]


class Call(Protocol):
    """A call of the JSON API that has begun."""

    async def reply(self) -> Reply:
        """Return the reply, or raise ShoalError. If interrupted, it may be awaited again."""


class Transport(Protocol):
    def start(self, path: str, body: str, timeout: float) -> Call:
        """Begin a call, whose body is JSON on one line."""


class Event(Protocol):
    """A flag that one caller waits for."""

    def set(self) -> None: ...

    async def wait(self, timeout: float) -> bool:
        """Wait for at most timeout seconds, and report whether the flag is set."""


class Runtime(Protocol):
    def now(self) -> float:
        """Return the time of a monotonic clock."""

    def event(self) -> Event: ...

    async def sleep(self, seconds: float) -> None: ...

    def later(self, seconds: float, callback: Callable[[], None]) -> None: ...

    def spawn(self, steps: Steps[object]) -> None:
        """Run steps in the background."""

    def finish(self, steps: Steps[object]) -> Awaitable[object]:
        """Run steps to their end, even if the caller is cancelled or ignores the result."""


def run(steps: Steps[T]) -> T:
    """Run a coroutine that never suspends."""
    try:
        steps.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")
