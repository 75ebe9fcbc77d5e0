"""A sweep that cancels a task at each step of the event loop, and then checks the counts."""

import asyncio
import gc
import itertools
import selectors
import unittest
from collections.abc import Callable, Coroutine
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any
from unittest.mock import patch

from shoal import AsyncShoal, Shoal

from .support import LONG_TTL, PATIENCE, new_key, plain_http, until, used, waiting

other = Shoal()


class Manner(Enum):
    ONCE = auto()
    AT_EVERY_LATER_STEP = auto()  # as anyio does, so also during the cleanup
    AS_THE_LOOP_ENDS = auto()  # asyncio.run then cancels all other tasks too


class Canceller(selectors.DefaultSelector):
    """Counts two steps in each turn of an event loop: before it polls, and after."""

    def __init__(self, step: int, manner: Manner) -> None:
        super().__init__()
        self.task: asyncio.Task[None] | None = None
        self.has_cancelled = False
        self._steps_left = step
        self._repeats = manner is Manner.AT_EVERY_LATER_STEP

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = super().select(0 if self._step() else timeout)
        self._step()
        return events

    def _step(self) -> bool:
        if not self.task:
            return False
        self._steps_left -= 1
        is_due = self._steps_left == -1 or (self._repeats and self._steps_left < 0)
        if is_due and self.task.cancel():
            self.has_cancelled = True
            return True
        return False


@dataclass
class Run:
    """One run of a story, which keeps owed up to date."""

    shoal: AsyncShoal = field(default_factory=AsyncShoal)  # new, so it has yet to connect
    key: str = field(default_factory=new_key)
    owed: int = 0  # what the key must have used in the end
    others: ExitStack = field(default_factory=ExitStack)


Story = Callable[[Run], Coroutine[Any, Any, None]]


class Sweep(unittest.TestCase):
    def setUp(self) -> None:
        gc.disable()
        self.addCleanup(gc.enable)
        self.enterContext(patch("shoal._asyncio.runtime._SHUTDOWN_TIMEOUT", PATIENCE))
        self.enterContext(self.assertNoLogs("asyncio", "ERROR"))

    def sweep(self, rule: str, story: Story) -> None:
        for manner, is_plain in itertools.product(Manner, (False, True)):
            with ExitStack() as way:
                if is_plain:
                    way.enter_context(plain_http())
                for step in itertools.count():
                    run, canceller = Run(), Canceller(step, manner)
                    self.play(story, run, canceller, manner)
                    where = f"cancelled {manner.name} from step {step}; plain HTTP: {is_plain}"
                    self.assertEqual(used(rule, run.key), run.owed, where)
                    self.assertEqual(waiting(rule, run.key), 0, where)
                    if not canceller.has_cancelled:
                        break
                self.assertGreater(step, 3, "the sweep has cancelled too little")

    def play(self, story: Story, run: Run, canceller: Canceller, manner: Manner) -> None:
        async def main() -> None:
            canceller.task = asyncio.create_task(story(run))
            with suppress(asyncio.CancelledError):
                await canceller.task
            if manner is not Manner.AS_THE_LOOP_ENDS:
                runtime: Any = run.shoal._session().sidecar.runtime
                await until(lambda: not runtime._unfinished)

        runner = asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(canceller))
        with run.others, runner:
            runner.run(main())

    def test_take_and_settle(self) -> None:
        async def story(run: Run) -> None:
            decision = await run.shoal.take(rule="quota", key=run.key, cost=10)
            run.owed = 3
            await decision.settle(3)

        self.sweep("quota", story)

    def test_delay_of_a_leaky_limit(self) -> None:
        async def story(run: Run) -> None:
            other.take(rule="queue", key=run.key)
            run.owed = 1
            await for_a_while(run.shoal.take(rule="queue", key=run.key))

        self.sweep("queue", story)

    def test_turn(self) -> None:
        async def story(run: Run) -> None:
            await run.shoal.wait_for_turn(rule="quota", key=run.key, cost=10, wait=PATIENCE)
            run.owed = 10

        self.sweep("quota", story)

    def test_ticket(self) -> None:
        async def story(run: Run) -> None:
            other.take(rule="slow", key=run.key)
            run.owed = 1
            await for_a_while(run.shoal.wait_for_turn(rule="slow", key=run.key, wait=3600))

        self.sweep("slow", story)

    def test_free_slot(self) -> None:
        async def story(run: Run) -> None:
            async with run.shoal.slot(rule="one", key=run.key, ttl=LONG_TTL):
                await asyncio.sleep(0)

        self.sweep("one", story)

    def test_slot_that_is_taken(self) -> None:
        async def story(run: Run) -> None:
            run.others.enter_context(other.slot(rule="one", key=run.key, ttl=LONG_TTL))
            asyncio.get_running_loop().call_later(0.01, run.others.close)
            async with run.shoal.slot(rule="one", key=run.key, ttl=LONG_TTL, wait=PATIENCE):
                await asyncio.sleep(0)

        self.sweep("one", story)

    def test_slot_that_is_being_renewed(self) -> None:
        async def story(run: Run) -> None:
            async with run.shoal.slot(rule="one", key=run.key, ttl=LONG_TTL):
                await asyncio.sleep(0.005)

        with patch("shoal._core.leases._YOUNG_PERIOD", 0):
            self.sweep("one", story)


async def for_a_while(endless: Coroutine[Any, Any, object]) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(0.02):
            await endless
            raise AssertionError("the wait has ended")
