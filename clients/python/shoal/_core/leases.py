"""Keeping a slot while its work runs, and releasing it afterwards."""

import math
from collections.abc import Awaitable

from .._errors import ShoalError, is_mistake, log
from .._fields import Fields
from .sidecar import Sidecar

# A lease gets its renewer at most this long after it begins. That is in time for the first renewal,
# which is due after a third of the ttl, so after 0.33 s or more.
_YOUNG_PERIOD = 0.2
_RENEW_RETRY_DELAY = 0.5
# How long a caller waits while a release is retried. Leaving the retries to the background at once
# would lose them if the process is about to exit.
_RELEASE_PERIOD = 3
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

        One coroutine does both, so that no renewal can reach the sidecar after the release. Such a
        renewal would take the slot again.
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
        interval = self.ttl / 3  # after a renewal has timed out, another can still come in time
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
    """The leases of one session.

    Most slots are released within moments, and starting a thread to renew each would be wasteful.
    So a new lease is "young", and has no renewer. A shared timer starts Lease.keep for the leases
    that are still held when it fires.

    The class has no lock, because the garbage collector may call end in the middle of any method,
    on the same thread, which would deadlock. It relies on dict.pop being atomic instead.
    """

    def __init__(self, sidecar: Sidecar) -> None:
        self._sidecar = sidecar
        # The young leases. If end and _keep_young race for one, only the method that pops it
        # releases it, or starts the renewer that will.
        self._young: dict[Lease, bool] = {}
        self._has_timer = False

    def begin(self, slot: Fields, ttl: float) -> Lease:
        lease = Lease(self._sidecar, slot, ttl)
        self._young[lease] = True
        if not self._has_timer:
            self._has_timer = True
            try:
                self._sidecar.runtime.later(_YOUNG_PERIOD, self._keep_young)
            except BaseException:  # such as a job's timeout, while the timer's thread starts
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
        # Clear this before copying _young. A lease that another thread adds after the copy then
        # sets a new timer, rather than never being renewed.
        self._has_timer = False
        for lease in self._young.copy():
            if self._young.pop(lease, False):
                self._sidecar.runtime.spawn(lease.keep())


async def release(sidecar: Sidecar, slot: Fields, ttl: float) -> None:
    """Release a slot. If the sidecar stays away, go on in the background until the slot lapses."""
    is_done = False
    try:
        is_done = await _try_to_release(sidecar, slot, min(ttl, sidecar.timeout, _RELEASE_PERIOD))
    finally:  # also runs if a job's timeout interrupts the attempt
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
