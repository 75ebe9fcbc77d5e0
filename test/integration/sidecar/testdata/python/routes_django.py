"""The routes of routes_test.go in Django, which makes a 500 of every denial.

$ASYNC chooses the async views.
"""

import os

import routes_work
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import include, path

from shoal import AsyncShoal, Denied, Shoal, asgi, wsgi

settings.configure(
    SECRET_KEY="for tests",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
)
shoal, async_shoal = Shoal(), AsyncShoal()


def refuse_wsgi(denied):
    def respond(environ, start_response):
        start_response("429 Too Many Requests", list(denied.headers.items()))
        return [f"denied by {denied.rule}".encode()]

    return respond


def refuse_asgi(denied):
    async def respond(scope, receive, send):
        headers = [(name.encode(), value.encode()) for name, value in denied.headers.items()]
        await send({"type": "http.response.start", "status": 429, "headers": headers})
        await send({"type": "http.response.body", "body": f"denied by {denied.rule}".encode()})

    return respond


wsgi_application = wsgi.Middleware(get_wsgi_application(), shoal, on_denied=refuse_wsgi)
asgi_application = asgi.Middleware(get_asgi_application(), async_shoal, on_denied=refuse_asgi)


def stream_for(request):
    lines = routes_work.lines_async if hasattr(request, "scope") else routes_work.lines
    return StreamingHttpResponse(lines(request.GET["key"]))


class Views:
    def limited(self, request, rules=("three",)):
        for rule in rules:
            shoal.limit(rule=rule, key=request.GET["key"])
        return HttpResponse()

    def work(self, request, wait=0):
        shoal.hold(rule="two", key=request.GET["key"], wait=wait)
        routes_work.work(request.GET["key"])
        return HttpResponse()

    def stream(self, request):
        shoal.hold(rule="two", key=request.GET["key"])
        return stream_for(request)

    def fail(self, request):
        shoal.hold(rule="two", key=request.GET["key"])
        raise LookupError("the view's own")

    def uncaught(self, request):
        shoal.take(rule="three", key=request.GET["key"])
        return HttpResponse()

    def caught(self, request):
        try:
            shoal.take(rule="three", key=request.GET["key"])
        except Denied as denied:
            raise LookupError("the view's own") from denied
        return HttpResponse()


class AsyncViews:
    async def limited(self, request, rules=("three",)):
        for rule in rules:
            await async_shoal.limit(rule=rule, key=request.GET["key"])
        return HttpResponse()

    async def work(self, request, wait=0):
        await async_shoal.hold(rule="two", key=request.GET["key"], wait=wait)
        await routes_work.work_async(request.GET["key"])
        return HttpResponse()

    async def stream(self, request):
        await async_shoal.hold(rule="two", key=request.GET["key"])
        return stream_for(request)

    async def fail(self, request):
        await async_shoal.hold(rule="two", key=request.GET["key"])
        raise LookupError("the view's own")

    async def uncaught(self, request):
        await async_shoal.take(rule="three", key=request.GET["key"])
        return HttpResponse()

    async def caught(self, request):
        try:
            await async_shoal.take(rule="three", key=request.GET["key"])
        except Denied as denied:
            raise LookupError("the view's own") from denied
        return HttpResponse()


views = AsyncViews() if os.environ.get("ASYNC") else Views()
urlpatterns = [
    path("limited", views.limited),
    path("nested/", include([path("limited", views.limited)])),
    path("own", views.limited),
    path("twice", views.limited, {"rules": ("ten", "three")}),
    path("work", views.work),
    path("queued", views.work, {"wait": 600}),
    path("stream", views.stream),
    path("fail", views.fail),
    path("uncaught", views.uncaught),
    path("caught", views.caught),
]
