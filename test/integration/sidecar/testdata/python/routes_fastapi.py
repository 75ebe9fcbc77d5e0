"""The routes of routes_test.go in FastAPI. $BETWEEN puts other middleware on both sides."""

import os

from fastapi import Depends, FastAPI, WebSocket
from fastapi.responses import PlainTextResponse, StreamingResponse
from routes_work import lines_async, work_async
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware

from shoal import AsyncShoal, Denied
from shoal.asgi import Middleware

shoal = AsyncShoal()
app, nested = FastAPI(), FastAPI()
app.mount("/nested", nested)


async def refuse(denied):
    return PlainTextResponse(f"denied by {denied.rule}", 429, denied.headers)


def add_other_middleware():
    if os.environ.get("BETWEEN"):
        app.add_middleware(BaseHTTPMiddleware, lambda request, call_next: call_next(request))
        app.add_middleware(GZipMiddleware)
        app.add_middleware(CORSMiddleware, allow_origins=["*"])


add_other_middleware()
app.add_middleware(Middleware, shoal, on_denied=refuse)
add_other_middleware()


def route(path, **options):
    return app.api_route(path, methods=["GET", "HEAD"], **options)


async def limit_by_ten(key: str):
    await shoal.limit(rule="ten", key=key)


async def hold_in_a_dependency(key: str):
    await shoal.hold(rule="two", key=key)
    yield


@route("/limited")
@route("/own")
@route("/twice", dependencies=[Depends(limit_by_ten)])
@nested.get("/limited")
async def limited(key: str):
    await shoal.limit(rule="three", key=key)


@route("/work")
async def work(key: str):
    await shoal.hold(rule="two", key=key)
    await work_async(key)


@route("/queued")
async def queued(key: str):
    await shoal.hold(rule="two", key=key, wait=600)
    await work_async(key)


# With this scope the dependency ends before the response, as all did up to FastAPI 0.117.
@route("/stream", dependencies=[Depends(hold_in_a_dependency, scope="function")])
async def stream(key: str):
    return StreamingResponse(lines_async(key))


@route("/fail")
async def fail(key: str):
    await shoal.hold(rule="two", key=key)
    raise LookupError("the route's own")


@route("/uncaught")
async def uncaught(key: str):
    await shoal.take(rule="three", key=key)


@route("/caught")
async def caught(key: str):
    try:
        await shoal.take(rule="three", key=key)
    except Denied as denied:
        raise LookupError("the route's own") from denied


@app.websocket("/socket", dependencies=[Depends(limit_by_ten)])
async def socket(websocket: WebSocket, key: str):
    await shoal.hold(rule="two", key=key)
    await websocket.accept()
    async for _ in websocket.iter_text():
        pass
