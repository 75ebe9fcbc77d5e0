"""Input as people write it."""

import time
import unittest
from datetime import timedelta
from decimal import Decimal
from email.utils import formatdate
from fractions import Fraction
from typing import Any
from unittest.mock import patch
from uuid import UUID

from shoal import Shoal, ShoalError, retry_after
from shoal._fields import clean

from .script import Script
from .support import new_key, used


class Input(unittest.TestCase):
    def test_any_call_adds_its_wait_to_the_timeout(self) -> None:
        shoal, script = Shoal(), Script((20, 200, {"allowed": True, "delay": 0}))
        with patch.object(shoal, "_session", lambda: script.session):
            self.assertTrue(
                shoal.call("/wait", {"rule": "paced", "key": "k", "wait": 20})["allowed"]
            )
            self.assertRaises(ShoalError, shoal.call, "/take", {"rule": "paced", "key": "k"})

    def test_conversions(self) -> None:
        for name, value, want in [
            ("key", 42, "42"),
            ("key", UUID(int=0), "00000000-0000-0000-0000-000000000000"),
            ("cost", 20000 / 4, 5000),
            ("cost", 0.1, 1),
            ("cost", -0.1, -1),
            ("cost", Decimal("2.5"), 3),
            ("cost", Fraction(5, 2), 3),
            ("charges", [{"key": 7}], [{"key": "7"}]),
        ]:
            self.assertEqual(repr(clean({name: value})[name]), repr(want))

    def test_errors_name_the_field(self) -> None:
        shoal = Shoal()
        for name in "key", "cost":
            for value in None, True, b"1", float("nan"), object(), [1]:
                charge: Any = {"rule": "quota", "key": "k", name: value}
                self.assertRaisesRegex(ShoalError, name, shoal.take, **charge)

    def test_errors_name_the_time(self) -> None:
        for name in "wait", "ttl":
            for value in None, "60", float("nan"), timedelta(seconds=60):
                request: Any = {"rule": "one", "key": "k", name: value}
                self.assertRaisesRegex(ShoalError, name, Shoal().slot(**request).__enter__)

    def test_settling_with_a_wrong_cost_keeps_the_estimate(self) -> None:
        key = new_key()
        decision: Any = Shoal().take(rule="quota", key=key, cost=5)
        for cost in None, "7", float("inf"):
            with self.assertLogs("shoal") as logs:
                decision.settle(cost)
            self.assertIn("cost", logs.output[0])
        self.assertRaisesRegex(ValueError, "2 costs for 1", decision.settle, [1, 2])
        self.assertEqual(used("quota", key), 5)

    def test_settings(self) -> None:
        for url in "localhost:7480", "http://", "http://user:secret@localhost":
            self.assertRaisesRegex(ValueError, "write it like", Shoal, url)
        self.assertRaisesRegex(ValueError, "token", Shoal, token="a\r\nb")
        self.assertRaisesRegex(ValueError, "timeout", Shoal, timeout=0)
        self.assertRaisesRegex(ValueError, "/usage", Shoal().call, "/take {}\n/take", {})

    def test_retry_after(self) -> None:
        future, past = formatdate(time.time() + 86400, usegmt=True), formatdate(0, usegmt=True)
        cases: dict[str | None, float] = {"3": 3, " 2.5 ": 2.5, "86400": 60, future: 60}
        cases |= dict.fromkeys([None, "", "0", "-5", "soon", "nan", "3 s", past], 1)
        self.assertEqual({header: retry_after(header) for header in cases}, cases)
