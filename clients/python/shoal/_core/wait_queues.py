"""The queues of the callers that wait for the same key."""

import threading
from collections import OrderedDict
from collections.abc import Hashable
from itertools import islice

from .runtime import Event

# How many callers of one queue may ask the sidecar at once; they are the queue's "front". More
# could exhaust the sidecar's cap on waiting calls, and if this process were killed, all the turns
# that they had booked would go unused.
FRONT_SIZE = 32


class WaitQueues:
    """Sets each caller's event when that caller reaches the front of its queue."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._queues: dict[Hashable, OrderedDict[Event, None]] = {}

    def join(self, name: Hashable, caller: Event) -> bool:
        """Add a caller, and report whether it is at the front already."""
        with self._lock:
            queue = self._queues.setdefault(name, OrderedDict())
            queue[caller] = None
            return len(queue) <= FRONT_SIZE

    def leave(self, name: Hashable, caller: Event) -> None:
        """Remove a caller, if it is in the queue, and wake the one that moves into the front."""
        with self._lock:
            queue = self._queues.pop(name, OrderedDict())
            queue.pop(caller, None)
            if queue:
                self._queues[name] = queue
            for last_of_front in islice(queue, FRONT_SIZE - 1, FRONT_SIZE):
                last_of_front.set()
