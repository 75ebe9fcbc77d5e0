"""Keeping a slot while its work runs, and releasing it afterwards."""

import math
from collections.abc import Awaitable

from .._errors import ShoalError, is_mistake, log
from .._fields import Fields
from .sidecar import Sidecar

_YOUNG_PERIOD = 0.2  # less than a third of the shortest ttl
_RENEW_RETRY_DELAY = 0.5
_RELEASE_PERIOD = 3  # for which a release holds up its caller, whose process may be about to exit
_FIRST_RELEASE_RETRY_DELAY = 0.05
_LONGEST_RELEASE_RETRY_DELAY = 0.5


class Lease:
    """A slot that this process holds."""

    def __init__(self, sidecar: Sidecar, slot: Fields, ttl: float) -> None:
        self.slot = slot
        self.ttl = ttl
        self._sidecar = sidecar
        self._began = sidecar.runtime.now()
        self._work_ended = sidecar.runtime.event()
        self._released = sidecar.runtime.event()

    async def keep(self) -> None:
        """Renew the slot until end is called, and then release it.

        One coroutine does both, because a renewal that came after the release would count again.
        """
        try:
            await self._renew()
            await release(self._sidecar, self.slot, self.ttl)
        finally:
            self._released.set()

    async def end(self) -> None:
        """Make keep release the slot, and wait for that."""
        self._work_ended.set()
        await self._released.wait(math.inf)

    async def _renew(self) -> None:
        interval = self.ttl / 3  # leaves time for another try after a timeout
        pause = self._began + interval - self._sidecar.runtime.now()
        is_failing = False
        while not await self._work_ended.wait(pause):
            try:
                await self._sidecar.call("/renew", self.slot, min(interval, self._sidecar.timeout))
                is_failing, pause = False, interval
            except ShoalError as error:
                if not is_failing:
                    log.warning("renewing a slot has failed; trying again: %s", error)
                is_failing, pause = True, min(interval, _RENEW_RETRY_DELAY)


class Leases:
    """Starts Lease.keep only for slots that last a while, so that most need no thread.

    It has no lock, because the garbage collector may end a lease in the middle of any method.
    """

    def __init__(self, sidecar: Sidecar) -> None:
        self._sidecar = sidecar
        self._young: dict[Lease, bool] = {}  # whoever pops a lease must release it
        self._has_timer = False

    def begin(self, slot: Fields, ttl: float) -> Lease:
        lease = Lease(self._sidecar, slot, ttl)
        self._young[lease] = True
        if not self._has_timer:
            self._has_timer = True
            try:
                self._sidecar.runtime.later(_YOUNG_PERIOD, self._keep_young)
            except BaseException:  # starting a thread blocks, so a job's timeout can come here
                self._has_timer = False
                self.end(lease)
                raise
        return lease

    def end(self, lease: Lease) -> Awaitable[object]:
        """Release a slot, even if the caller is cancelled."""
        is_young = self._young.pop(lease, False)
        steps = release(self._sidecar, lease.slot, lease.ttl) if is_young else lease.end()
        return self._sidecar.runtime.finish(steps)

    def _keep_young(self) -> None:
        self._has_timer = False  # first, so that a lease which the copy misses sets a new timer
        for lease in self._young.copy():
            if self._young.pop(lease, False):
                self._sidecar.runtime.spawn(lease.keep())


async def release(sidecar: Sidecar, slot: Fields, ttl: float) -> None:
    """Release a slot. If the sidecar stays away, go on in the background until the slot lapses."""
    is_done = False
    try:
        is_done = await _try_to_release(sidecar, slot, min(ttl, sidecar.timeout, _RELEASE_PERIOD))
    finally:  # also after a job's timeout
        if not is_done:
            sidecar.runtime.spawn(_try_to_release(sidecar, slot, ttl))


async def _try_to_release(sidecar: Sidecar, slot: Fields, period: float) -> bool:
    """Report whether the sidecar has given its final answer within period seconds."""
    deadline = sidecar.runtime.now() + period
    pause = _FIRST_RELEASE_RETRY_DELAY
    while True:
        try:
            await sidecar.call("/release", slot, sidecar.cleanup_timeout)
            return True
        except ShoalError as error:
            if is_mistake(error) or sidecar.runtime.now() >= deadline:
                log.warning("a slot may stay taken until its ttl ends: %s", error)
                return is_mistake(error)
        await sidecar.runtime.sleep(pause)
        pause = min(2 * pause, _LONGEST_RELEASE_RETRY_DELAY)
