"""The settings and the views of a Django project."""

import asyncio

from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from work import authenticate, read_rows

from shoal import Shoal

SECRET_KEY = "for tests"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = __name__
MIDDLEWARE = ["denials.TooManyRequests"]

shoal = Shoal()


async def read_rows_asynchronously():
    while True:
        yield "row\n"
        await asyncio.sleep(0.01)


def by_address(request):
    shoal.limit(rule="address", address=request.META["REMOTE_ADDR"])


def health(request):
    return HttpResponse()


def export(request):
    by_address(request)
    shoal.hold(rule="exports", key=authenticate())
    shoal.limit(rule="downloads", key=authenticate())
    is_asgi = hasattr(request, "scope")
    return StreamingHttpResponse(read_rows_asynchronously() if is_asgi else read_rows())


def login(request):
    by_address(request)
    shoal.take(rule="login", key="mallory")
    return HttpResponse(status=401)


urlpatterns = [path("health", health), path("export", export), path("login", login)]
