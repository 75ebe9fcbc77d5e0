"""The routes of routes_test.go in FastAPI's threads, with its own handler for a denial."""

from contextlib import asynccontextmanager

import anyio.to_thread
import routes_work
from fastapi import FastAPI
from fastapi.responses import PlainTextResponse, StreamingResponse

from shoal import AsyncShoal, Denied, Shoal
from shoal.asgi import Middleware


@asynccontextmanager
async def enough_threads(app):
    anyio.to_thread.current_default_thread_limiter().total_tokens = 100
    yield


shoal = Shoal()
app, nested = FastAPI(lifespan=enough_threads), FastAPI()
app.mount("/nested", nested)
app.add_middleware(Middleware, AsyncShoal())


@app.exception_handler(Denied)
def refuse(request, denied):
    return PlainTextResponse(f"denied by {denied.rule}", 429, denied.headers)


@app.get("/limited")
@app.get("/own")
@nested.get("/limited")
def limited(key: str):
    shoal.limit(rule="three", key=key)


@app.get("/twice")
def twice(key: str):
    shoal.limit(rule="ten", key=key)
    shoal.limit(rule="three", key=key)


@app.get("/work")
def work(key: str):
    shoal.hold(rule="two", key=key)
    routes_work.work(key)


@app.get("/queued")
def queued(key: str):
    shoal.hold(rule="two", key=key, wait=600)
    routes_work.work(key)


@app.get("/stream")
def stream(key: str):
    shoal.hold(rule="two", key=key)
    return StreamingResponse(routes_work.lines(key))


@app.get("/fail")
def fail(key: str):
    shoal.hold(rule="two", key=key)
    raise LookupError("the route's own")


@app.get("/uncaught")
def uncaught(key: str):
    shoal.take(rule="three", key=key)


@app.get("/caught")
def caught(key: str):
    try:
        shoal.take(rule="three", key=key)
    except Denied as denied:
        raise LookupError("the route's own") from denied
