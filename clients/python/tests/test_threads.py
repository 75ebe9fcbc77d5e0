"""Shoal under threads and forks. TestPythonPackage also runs these tests under gevent."""

import os
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import patch

from shoal import Denied, Shoal
from shoal._blocking.connection import Connection

from .support import LONG_TTL, PATIENCE, new_key, plain_http, used


def in_threads(count: int, work: Callable[[], int]) -> list[int]:
    with ThreadPoolExecutor(count) as threads:
        return list(threads.map(lambda _: work(), range(count)))


def fork(work: Callable[[], int]) -> int:
    """Start a child, whose exit code is the result of work, or 255 after an error."""
    if child := os.fork():
        return child
    code = 255
    try:
        code = work()
    finally:
        os._exit(code)


def exit_code(child: int) -> int:
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


class OnStreams(unittest.TestCase):
    def setUp(self) -> None:
        self.shoal, self.key = Shoal(), new_key()

    def spend(self, times: int) -> int:
        """Return how many takes were allowed. Each must get its own reply."""
        allowed, own_key = 0, new_key()
        for count in range(1, times + 1):
            answer = self.shoal.take(rule="quota", key=own_key).answer
            self.assertEqual(answer["remaining"], 1000 - count)
            with suppress(Denied):
                self.shoal.take(rule="quota", key=self.key, cost=5)
                allowed += 1
        return allowed

    def test_threads_count_exactly(self) -> None:
        self.assertEqual(sum(in_threads(16, lambda: self.spend(20))), 200)

    def test_forks_count_exactly(self) -> None:
        allowed = self.spend(1)  # so that the children inherit a connection
        children = [fork(lambda: self.spend(60)) for _ in range(4)]
        allowed += self.spend(60) + sum(map(exit_code, children))
        self.assertEqual(allowed, 200)

    def test_more_waiters_than_the_front_of_a_line(self) -> None:
        running: list[None] = []

        def work() -> int:
            with self.shoal.slot(rule="four", key=self.key, wait=PATIENCE, ttl=LONG_TTL):
                running.append(None)
                time.sleep(0.01)
                at_once = len(running)
                running.pop()
            return at_once

        with patch("shoal._core.leases._YOUNG_PERIOD", 0.005):  # so some have a thread
            self.assertLessEqual(max(in_threads(80, work)), 4)
        self.assertEqual(used("four", self.key), 0)

    def test_child_leaves_a_slot_to_its_parent(self) -> None:
        slot = self.shoal.slot(rule="one", key=self.key, ttl=LONG_TTL)

        def leave() -> int:
            slot.__exit__(None, None, None)
            return 0

        with slot:
            self.assertEqual(exit_code(fork(leave)), 0)
            self.assertEqual(used("one", self.key), 1)
        self.assertEqual(used("one", self.key), 0)

    def test_child_doesnt_renew_the_slot_of_its_parent(self) -> None:
        def count_calls() -> int:
            with patch.object(Connection, "exchange") as exchange:
                time.sleep(0.5)
            return exchange.call_count

        with self.shoal.slot(rule="one", key=self.key, ttl=1):
            self.assertEqual(exit_code(fork(count_calls)), 0)

    def test_short_slots_need_no_thread(self) -> None:
        with (
            patch("shoal._core.leases._YOUNG_PERIOD", PATIENCE),
            patch.object(threading.Thread, "start") as start,
        ):
            for _ in range(10):
                with self.shoal.slot(rule="one", key=self.key):
                    pass
        self.assertEqual(start.call_count, 1)  # the timer


class OnPlainHTTP(OnStreams):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(plain_http())
