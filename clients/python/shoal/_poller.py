"""Whether a socket has something to read."""

import select


class Poller:
    """Polls one socket. It is cheaper than the module selectors, and is used for every call."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # Windows has no poll. Elsewhere, select would fail for descriptors over 1023.
        self._poll = select.poll() if hasattr(select, "poll") else None
        if self._poll:
            self._poll.register(descriptor, select.POLLIN)

    def has_input(self, within: float = 0) -> bool:
        """Report whether the socket is readable, after waiting for up to within seconds.

        An idle socket becomes readable when its peer closes it. Check that before sending a call:
        once a call has been sent and has failed, it can't be repeated, because it may have been
        charged.
        """
        if self._poll:
            return bool(self._poll.poll(within * 1000))
        return bool(select.select([self._descriptor], [], [], within)[0])
