"""The application's own functions, which docs/python.md calls but doesn't show."""

import asyncio
import os
import time
from types import SimpleNamespace

from shoal import Shoal


def authenticate():
    return "alice"


def read_rows():
    while True:
        yield "row\n" * 1000
        time.sleep(0.01)


async def check_password(user):
    from fastapi import HTTPException

    if user != "alice":
        raise HTTPException(401)


def write_export(customer):
    usage = Shoal().call("/usage", {"rule": "exports", "key": customer})
    os.write(1, b"%d slot" % usage["limits"][0]["used"])


async def stream_model(prompt):
    yield SimpleNamespace(text="word" * 1000, usage=None)
    if prompt == "fail":
        raise ConnectionError("the provider has hung up")
    if prompt == "hang":
        await asyncio.Event().wait()
    yield SimpleNamespace(text="", usage=SimpleNamespace(total_tokens=3000))


async def call_model(model, prompt):
    return SimpleNamespace(usage=SimpleNamespace(total_tokens=80_000))
