"""A session whose sidecar follows a script, in simulated time."""

import json
from collections.abc import Callable
from typing import Any

from shoal import ShoalError
from shoal._blocking.runtime import Threads
from shoal._core.runtime import Steps, run
from shoal._core.session import Session
from shoal._wire.reply import Reply

# The seconds until a reply, its status and its answer. A status of 0 is no reply.
Step = tuple[float, int, dict[str, Any]]


class Script(Threads):
    """Serves as the runtime and the transport. The last step is repeated."""

    def __init__(self, *steps: Step) -> None:
        self.time = 0.0
        self.calls: list[tuple[float, str, dict[str, Any]]] = []
        self.now = lambda: self.time
        self.session = Session(self, self, 15)
        self._steps = list(steps)

    async def sleep(self, seconds: float) -> None:
        self.time += seconds

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Never renew."""

    def spawn(self, steps: Steps[object]) -> None:
        run(steps)

    def start(self, path: str, body: str, timeout: float) -> "_Call":
        self.calls.append((self.time, path, json.loads(body)))
        seconds, status, answer = self._steps.pop(0) if len(self._steps) > 1 else self._steps[0]
        self.time += min(seconds, timeout)
        return _Call(status if seconds <= timeout else 0, answer)

    def sent(self, name: str) -> list[object]:
        """Return a field of each call."""
        return [body.get(name) for _, _, body in self.calls]

    def paths(self) -> list[str]:
        return [path for _, path, _ in self.calls]


class _Call:
    def __init__(self, status: int, answer: dict[str, Any]) -> None:
        self._reply: Reply = {"call": 0, "status": status, "headers": {}, "answer": answer}

    async def reply(self) -> Reply:
        if not self._reply["status"]:
            raise ShoalError("no answer")
        return self._reply
