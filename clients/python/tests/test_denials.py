"""What a denial and a failure tell their caller."""

import unittest
from typing import Any

from shoal import Denied, Shoal, ShoalError, Unreachable
from shoal._core.runtime import run
from shoal.testing import fake

from .script import Script
from .support import new_key


class Denials(unittest.TestCase):
    def setUp(self) -> None:
        self.shoal, self.key = Shoal(), new_key()

    def denial_of(self, *rules: str, cost: int = 1) -> Denied:
        charges: Any = [{"rule": rule, "key": self.key, "cost": cost} for rule in rules]
        with self.assertRaises(Denied) as caught:
            self.shoal.take_all(charges)
        return caught.exception

    def test_names_its_rule_and_its_limit(self) -> None:
        self.shoal.take(rule="plan", key=self.key, cost=2)
        for rules in ["plan"], ["quota", "plan"], ["plan", "quota"]:
            denied = self.denial_of(*rules)
            self.assertEqual((denied.rule, denied.limit), ("plan", "monthly"))
            self.assertIn("'plan'", str(denied))

    def test_names_the_rule_that_has_decided_among_several_that_deny(self) -> None:
        self.shoal.take(rule="plan", key=self.key, cost=2)
        self.shoal.take(rule="slow", key=self.key)
        for rules in ["slow", "plan"], ["plan", "slow"]:
            denied = self.denial_of(*rules)
            self.assertEqual(denied.rule == "plan", denied.limit == "monthly")

    def test_headers_have_their_usual_spelling(self) -> None:
        self.shoal.take(rule="slow", key=self.key)
        headers = self.denial_of("slow").headers
        self.assertEqual(headers.keys(), {"RateLimit", "RateLimit-Policy", "Retry-After"})

    def test_fake_names_them_too(self) -> None:
        with fake(self.shoal) as sidecar:
            sidecar.deny("plan", limit="monthly")
            denied = self.denial_of("quota", "plan")
        self.assertEqual((denied.rule, denied.limit), ("plan", "monthly"))

    def test_only_the_503_of_an_absent_sidecar_is_unreachable(self) -> None:
        absent = {"type": "urn:shoal:absent"}
        for status, answer, want in (
            (503, absent, Unreachable),
            (503, {"allowed": False, "reason": "failure policy"}, ShoalError),
            (500, absent, ShoalError),
        ):
            with self.assertRaises(ShoalError) as caught:
                run(Script((0, status, answer)).session.sidecar.take([{"rule": "api"}]))
            self.assertIs(type(caught.exception), want)
