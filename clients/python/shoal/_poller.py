"""Whether a socket has something to read."""

import select


class Poller:
    """Costs less than a selector, which matters because it is asked for each call."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # Windows has no poll. Elsewhere, select would fail for descriptors over 1023.
        self._poll = select.poll() if hasattr(select, "poll") else None
        if self._poll:
            self._poll.register(descriptor, select.POLLIN)

    def has_input(self, within: float = 0) -> bool:
        """Report whether the socket is readable, after waiting for up to within seconds.

        An idle socket is readable if it is being closed. Ask before a call, because repeating a
        call after a failure could charge it twice.
        """
        if self._poll:
            return bool(self._poll.poll(within * 1000))
        return bool(select.select([self._descriptor], [], [], within)[0])
