"""The work of the applications routes_*.py. routes_test.go describes their routes."""

import asyncio
import os
import socket
from contextlib import closing
from urllib.parse import urlsplit

_URL = urlsplit(os.environ["WORK_URL"])


def _request(key):
    return f"GET /?key={key} HTTP/1.0\r\n\r\n".encode()


def work(key):
    with socket.create_connection((_URL.hostname, _URL.port)) as connection:
        connection.sendall(_request(key))
        connection.recv(1000)


async def work_async(key):
    reader, writer = await asyncio.open_connection(_URL.hostname, _URL.port)
    with closing(writer):
        writer.write(_request(key))
        await reader.read()


def lines(key):
    yield "first\n"
    work(key)
    yield "last\n"


async def lines_async(key):
    yield "first\n"
    await work_async(key)
    yield "last\n"
