"""The fake for users' tests."""

import asyncio
import unittest
from datetime import UTC, datetime

from shoal import AsyncShoal, Denied, Shoal, ShoalError, Unreachable
from shoal.testing import fake

from .support import new_key, used


class Fake(unittest.TestCase):
    def test_records_calls_until_it_ends(self) -> None:
        shoal, key = Shoal(), new_key()
        charge = {"rule": "quota", "key": key}
        shoal.take(rule="quota", key=key)
        with fake(shoal) as sidecar:
            shoal.take_all([{"rule": "quota", "key": key}] * 2).settle([0, 7])
        shoal.take(rule="quota", key=key)
        takes = [{"path": "/take", **charge}] * 2
        settlements = [{"path": "/settle", **charge, "cost": cost} for cost in (0, 7)]
        self.assertEqual(sidecar.calls, takes + settlements)
        self.assertEqual(used("quota", key), 2)

    def test_answers_have_the_fields_of_real_ones(self) -> None:
        shoal = Shoal()

        def answers() -> list[dict[str, object]]:
            usage = shoal.call("/usage", {"rule": "quota", "key": new_key()})
            quota = shoal.call("/quota", {"rule": "monthly", "key": new_key()})
            decision = shoal.take(rule="quota", key=new_key())
            return [decision.answer, usage, usage["limits"][0], quota]

        real = answers()
        with fake(shoal):
            for got, want in zip(answers(), real, strict=True):
                self.assertEqual(want.keys() - got.keys(), set())

    def test_quotas(self) -> None:
        shoal, noon = Shoal(), datetime(2027, 1, 17, 12)
        with fake(shoal) as sidecar:
            with self.assertRaisesRegex(ShoalError, "with a zone"):
                shoal.import_quota(rule="api", key="acme", used=7, as_of=noon)
            shoal.import_quota(rule="api", key="acme", used=7, as_of=noon.replace(tzinfo=UTC))
            self.assertGreater(shoal.quota(rule="api", key="acme").end, datetime.now(UTC))
        self.assertEqual([call["path"] for call in sidecar.calls], ["/import-quota", "/quota"])

    def test_routes_need_no_middleware(self) -> None:
        shoal = Shoal()
        with fake(shoal) as sidecar:
            sidecar.deny("api", key="10.0.0.1")
            shoal.hold(rule="exports", key="alice")
            self.assertRaises(Denied, shoal.limit, rule="api", key="alice", address="10.0.0.1")
        self.assertEqual([call["path"] for call in sidecar.calls], ["/acquire", "/take"])

    def test_denies_and_fails_without_waiting(self) -> None:
        shoal = AsyncShoal()

        @shoal.slot(rule="jobs", key="all", wait=3600)
        async def job(customer: int) -> None:
            await shoal.wait_for_turn(rule="provider", key=customer, wait=3600)

        with fake(shoal) as sidecar:
            sidecar.deny("provider", key=1, retry_after=2.5)
            asyncio.run(job(2))
            with self.assertRaises(Denied) as caught:
                asyncio.run(job(1))
            self.assertEqual(caught.exception.headers, {"Retry-After": "3"})
            sidecar.deny("jobs")
            self.assertRaises(Denied, asyncio.run, job(2))
            sidecar.fail()
            self.assertRaises(Unreachable, asyncio.run, job(2))
            sidecar.reset()
            asyncio.run(job(1))
        self.assertEqual(
            [call["path"] for call in sidecar.calls], ["/acquire", "/wait", "/release"]
        )
