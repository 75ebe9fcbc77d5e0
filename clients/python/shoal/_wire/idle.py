"""Whether an idle connection is still open."""

import select
import sys


def has_input(descriptor: int) -> bool:
    """Report whether a socket is readable, which for an idle one means that it is being closed.

    Ask before each call, because repeating a call after a failure could charge it twice.
    """
    if sys.platform == "win32":  # has no poll; elsewhere, select fails for descriptors over 1023
        return bool(select.select([descriptor], [], [], 0)[0])
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))
