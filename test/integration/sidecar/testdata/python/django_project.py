"""The settings and the views of a Django project."""

import asyncio

from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from work import read_rows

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


def export(request):
    is_asgi = hasattr(request, "scope")
    return StreamingHttpResponse(read_rows_asynchronously() if is_asgi else read_rows())


def login(request):
    shoal.take(rule="login", key="mallory")
    return HttpResponse(status=401)


urlpatterns = [path("export", export), path("login", login)]
