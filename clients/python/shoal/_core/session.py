"""The state of a client in one process, or on one event loop."""

from .._fields import Fields
from .._wire.reply import Reply
from .leases import Lease, Leases
from .runtime import Runtime, Transport
from .sidecar import Sidecar
from .wait_queues import WaitQueues
from .waits import SlotWait, TurnWait


class Session:
    def __init__(self, runtime: Runtime, transport: Transport, timeout: float) -> None:
        self.sidecar = Sidecar(runtime, transport, timeout)
        self.leases = Leases(self.sidecar)
        self._queues = WaitQueues()

    async def wait_for_turn(self, charge: Fields, wait: float) -> Reply:
        return await TurnWait(self.sidecar, self._queues, charge, wait).run()

    async def take_slot(self, subject: Fields, wait: float, ttl: float, fails_open: bool) -> Fields:
        """Take a slot, and return the fields that identify it.

        Nothing renews the slot yet, so the caller must at once pass the fields to leases.begin, of
        this session or another.
        """
        reply = await SlotWait(self.sidecar, self._queues, subject, wait, ttl, fails_open).run()
        return {**subject, "slot": reply["answer"]["slot"]}

    async def acquire(self, subject: Fields, wait: float, ttl: float) -> Lease:
        """Take a slot, and keep it renewed until the caller passes the lease to leases.end."""
        return self.leases.begin(await self.take_slot(subject, wait, ttl, fails_open=False), ttl)
