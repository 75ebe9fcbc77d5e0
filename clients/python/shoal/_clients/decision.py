"""What the decisions of both clients share."""

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from .._core.answers import headers_of
from .._core.sidecar import Sidecar
from .._fields import Fields
from .._wire.reply import Reply
from .base import Client


class BaseDecision:
    def __init__(self, client: Client, charges: list[Fields], reply: Reply) -> None:
        self.answer: dict[str, Any] = reply["answer"]  # the JSON API's fields, such as "remaining"
        self._client = client
        self._charges = charges
        self._reply = reply

    @cached_property
    def headers(self) -> dict[str, str]:
        """The RateLimit headers, for your own response."""
        return headers_of(self._reply)

    async def _settle(self, cost: float | Sequence[float]) -> None:
        count = len(self._charges)
        if count == 0:  # the request has failed open, so nothing was charged
            return
        costs = cost if isinstance(cost, Sequence) and not isinstance(cost, str) else [cost] * count
        if len(costs) != count:
            raise ValueError(f"got {len(costs)} costs for {count} charges")
        sidecar = self._client._session().sidecar
        await sidecar.runtime.finish(self._replace(sidecar, costs))

    async def _replace(self, sidecar: Sidecar, costs: Sequence[object]) -> None:
        self.answer = await sidecar.settle(self._charges, self.answer, costs)
