"""Prints the statuses of a route with limit and hold under fail_open, in FastAPI and in Flask.

The arguments are the URL of the sidecar, and the timeout.
"""

import sys

from fastapi import FastAPI
from fastapi.testclient import TestClient
from flask import Flask

from shoal import AsyncShoal, Shoal, asgi, wsgi

url, timeout = sys.argv[1], float(sys.argv[2])
async_shoal, shoal = AsyncShoal(url, timeout=timeout), Shoal(url, timeout=timeout)

fastapi, flask = FastAPI(), Flask(__name__)
fastapi.add_middleware(asgi.Middleware, async_shoal, fail_open=True)
flask.wsgi_app = wsgi.Middleware(flask.wsgi_app, shoal, fail_open=True)
flask.logger.disabled = True


@fastapi.get("/")
async def route():
    decision = await async_shoal.limit(rule="api", key="alice")
    await async_shoal.hold(rule="exports", key="alice", wait=600)
    await decision.settle(0)


@flask.get("/")
def view():
    decision = shoal.limit(rule="api", key="alice")
    shoal.hold(rule="exports", key="alice", wait=600)
    decision.settle(0)
    return "OK"


clients = TestClient(fastapi, raise_server_exceptions=False), flask.test_client()
print(*(client.get("/").status_code for client in clients))
