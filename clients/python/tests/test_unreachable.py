"""Users fail open on Unreachable, so an overload must raise another error."""

import asyncio
import errno
import socket
import time
import unittest
from unittest.mock import patch

from shoal import AsyncShoal, Shoal, ShoalError, Unreachable


class FailedConnections(unittest.TestCase):
    def test_causes(self) -> None:
        for number, want in [
            (errno.ECONNREFUSED, Unreachable),
            (errno.EHOSTUNREACH, Unreachable),
            (errno.ETIMEDOUT, ShoalError),
            (errno.EMFILE, ShoalError),
        ]:
            with asyncio.Runner() as runner:  # first, because it may connect sockets of its own
                runner.get_loop()
                with patch.object(socket.socket, "connect", side_effect=OSError(number, "failed")):
                    with self.assertRaises(ShoalError) as blocking:
                        Shoal().take(rule="quota", key="k")
                    with self.assertRaises(ShoalError) as suspending:
                        runner.run(AsyncShoal().take(rule="quota", key="k"))
            self.assertEqual((type(blocking.exception), type(suspending.exception)), (want, want))

    def test_event_loop_that_is_late(self) -> None:
        async def main() -> None:
            asyncio.get_running_loop().call_soon(time.sleep, 0.02)
            await AsyncShoal(timeout=0.01).take(rule="quota", key="k")

        with self.assertRaises(ShoalError) as caught:
            asyncio.run(main())
        self.assertIs(type(caught.exception), ShoalError)
