"""The application's own functions, which docs/python.md calls but doesn't show."""

import os
import time
from types import SimpleNamespace

from shoal import Shoal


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


async def call_model(model, prompt):
    return SimpleNamespace(usage=SimpleNamespace(total_tokens=80_000))
