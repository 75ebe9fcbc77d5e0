"""Replies in pieces, and bytes that are no reply."""

import unittest

from shoal._wire.endpoint import Endpoint
from shoal._wire.plain import PlainWire
from shoal._wire.reply import Reply, Wire, WireError
from shoal._wire.stream import StreamWire

ENDPOINT = Endpoint("http://127.0.0.1:7480", "token")
REPLY = {"call": 0, "status": 429, "headers": {"retry-after": "1"}, "answer": {"a": "é"}}
BODY = '{"a":"é"}'.encode()
HEAD = b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nServer: proxy\r\n"
UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\n\r\n"
LINE = b'{"call":0,"status":429,"headers":{"retry-after":"1"},"answer":%s}\n' % BODY


def feed(wire: Wire, data: bytes, size: int) -> list[Reply]:
    return [r for at in range(0, len(data), size) for r in wire.decode(data[at : at + size])]


class Plain(unittest.TestCase):
    def test_responses_in_pieces(self) -> None:
        sized = HEAD + b"Content-Length: 10\r\n\r\n" + BODY
        chunks = b"4\r\n%s\r\n6\r\n%s\r\n0\r\n\r\n" % (BODY[:4], BODY[4:])
        chunked = HEAD + b"Transfer-Encoding: chunked\r\n\r\n" + chunks
        for response in sized, chunked, b"HTTP/1.1 100 Continue\r\n\r\n" + sized:
            for size in range(1, len(response) + 1):
                wire = PlainWire(ENDPOINT)
                self.assertEqual(feed(wire, response, size), [REPLY])
                self.assertEqual(feed(wire, response, size), [{**REPLY, "call": 1}])
                self.assertIsNone(wire.accepted)

    def test_response_that_ends_with_its_connection(self) -> None:
        wire = PlainWire(ENDPOINT)
        self.assertEqual(wire.decode(HEAD + b"\r\n" + BODY), [])
        self.assertEqual((wire.decode(b""), wire.accepted), ([REPLY], 1))

    def test_truncated_response(self) -> None:
        response = HEAD + b"Content-Length: 10\r\n\r\n" + BODY
        for size in range(len(response)):
            wire = PlainWire(ENDPOINT)
            feed(wire, response[:size], len(response))
            self.assertRaises(WireError, wire.decode, b"")

    def test_other_servers(self) -> None:
        for data in b"SSH-2.0\r\n", HEAD + b"Content-Length: 2\r\n\r\n[]", b"x" * (2 << 20):
            self.assertRaises(WireError, PlainWire(ENDPOINT).decode, data)


class Stream(unittest.TestCase):
    def test_lines_in_pieces(self) -> None:
        data = UPGRADED + LINE + b'{"accepted":2}\n' + LINE
        for size in range(1, len(data) + 1):
            wire = StreamWire()
            self.assertEqual((feed(wire, data, size), wire.accepted), ([REPLY, REPLY], 2))

    def test_refusal(self) -> None:
        self.assertRaises(WireError, StreamWire().decode, HEAD + b"Content-Length: 0\r\n\r\n")

    def test_malformed_lines(self) -> None:
        wrong_type = LINE.replace(BODY, b"true")
        for line in b"{", b"1", b"{}", b'"accepted"', b'{"accepted":null}', b"\xff", wrong_type:
            self.assertRaises(WireError, StreamWire().decode, UPGRADED + line + b"\n")
