"""Which connection gets a call, as behind a balancer whose sidecars differ."""

import asyncio
import socketserver
import threading
import time
import unittest
from contextlib import suppress
from typing import Literal
from unittest.mock import patch

from shoal import AsyncShoal, Shoal

from .support import PATIENCE

Upgrade = Literal["accept", "refuse", "ignore", "outwait"]  # the last accepts after a further one


class Balancer(socketserver.ThreadingTCPServer):
    """Treats upgrades as its script says, and then ignores them. Each call learns its way."""

    daemon_threads = True

    def __init__(self, script: list[Upgrade]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.script = script
        self.connections = 0
        self.ends_streams = True  # after one call
        self.has_ignored = threading.Event()

    def verify_request(self, request: object, client_address: object) -> bool:
        self.connections += 1
        return True


class Handler(socketserver.StreamRequestHandler):
    server: Balancer

    def handle(self) -> None:
        with suppress(ConnectionError):
            while request := self.rfile.readline():
                while self.rfile.readline().strip():
                    pass
                if b"/stream" in request:
                    self.upgrade(self.server.script.pop(0) if self.server.script else "ignore")
                    return
                self.rfile.read(len(b"{}"))
                self.wfile.write(b'HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n{"way":"plain"}')

    def upgrade(self, upgrade: Upgrade) -> None:
        if upgrade == "refuse":
            self.wfile.write(b"HTTP/1.1 503 Starting\r\nContent-Length: 0\r\n\r\n")
        elif upgrade == "ignore":
            self.server.has_ignored.set()
            self.rfile.read()
        else:
            if upgrade == "outwait":
                self.server.has_ignored.wait(PATIENCE)
            self.stream()

    def stream(self) -> None:
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
        for number, _ in enumerate(self.rfile):
            end = b'{"accepted":1}\n' if self.server.ends_streams else b""
            reply = b'{"call":%d,"status":200,"headers":{},"answer":{"way":"stream"}}\n' % number
            self.wfile.write(end + reply)


class Blocking(unittest.TestCase):
    package = "shoal._blocking"
    module_with_silence = "shoal._blocking.pool"

    def connect(self, url: str) -> None:
        self.shoal = Shoal(url, timeout=PATIENCE)

    def call(self) -> object:
        return self.shoal.call("/usage", {})["way"]

    def start(self, *script: Upgrade) -> Balancer:
        balancer = self.enterContext(Balancer(list(script)))
        threading.Thread(target=balancer.serve_forever, args=(0.01,)).start()
        self.addCleanup(balancer.shutdown)
        self.enterContext(patch(f"{self.module_with_silence}.SILENCE_TIMEOUT", PATIENCE))
        self.connect(f"http://127.0.0.1:{balancer.server_address[1]}")
        return balancer

    def be_impatient(self) -> None:
        self.enterContext(patch(f"{self.module_with_silence}.SILENCE_TIMEOUT", 0.05))

    def test_first_upgrade_is_refused(self) -> None:
        self.start("refuse", "accept")
        self.assertEqual([self.call(), self.call()], ["plain", "plain"])

    def test_first_upgrade_has_no_answer(self) -> None:
        self.start("ignore")
        self.be_impatient()
        self.assertEqual(self.call(), "plain")

    def test_refusals_where_streams_have_worked(self) -> None:
        three: list[Upgrade] = ["refuse"] * 3
        self.start("accept", *three, "accept", *three, "accept", *three, "refuse", "accept")
        self.assertEqual([self.call() for _ in range(4)], ["stream"] * 3 + ["plain"])

    def test_frozen_sidecars_where_streams_have_worked(self) -> None:
        self.start("accept", *["ignore"] * 5, "accept")
        self.call()
        self.be_impatient()
        self.assertEqual(self.call(), "stream")

    def test_slow_sidecar_where_streams_have_worked(self) -> None:
        self.start("accept", "outwait")
        self.call()
        self.be_impatient()
        self.assertEqual(self.call(), "stream")

    def test_quiet_connection_isnt_reused(self) -> None:
        for upgrade in "accept", "refuse":
            balancer = self.start(upgrade, upgrade)
            balancer.ends_streams = False
            self.call()
            for timeout, want in (PATIENCE, 0), (0.01, 1):
                before = balancer.connections
                with patch(f"{self.package}.connection.IDLE_TIMEOUT", timeout):
                    time.sleep(0.02)
                    self.call()
                self.assertEqual(balancer.connections - before, want, upgrade)


class Asynchronous(Blocking):
    package = "shoal._asyncio"
    module_with_silence = "shoal._asyncio.connection"

    def connect(self, url: str) -> None:
        self.async_shoal = AsyncShoal(url, timeout=PATIENCE)
        self.runner = self.enterContext(asyncio.Runner())

    def call(self) -> object:
        return self.runner.run(self.async_shoal.call("/usage", {}))["way"]
