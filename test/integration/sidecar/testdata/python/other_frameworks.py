"""Prints the statuses of requests to frameworks. The arguments are code from the docs."""

import sys
from types import SimpleNamespace

import bottle
import django.conf
import falcon
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from werkzeug.test import Client

from shoal import Denied, Shoal
from shoal.wsgi import Middleware

throttle, *handlers = sys.argv[1:]
shoal = Shoal()
urlpatterns = []
django.conf.settings.configure(
    DEBUG=True,  # Ninja then answers all errors itself
    SECRET_KEY="for tests",
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
)
django_application = get_wsgi_application()


def run(code, **names):
    names |= {"Denied": Denied, "HttpResponse": HttpResponse, "bottle": bottle, "falcon": falcon}
    exec(code, names)
    return SimpleNamespace(**names)


def work(key):
    if key == "broken":
        raise KeyError
    shoal.limit(rule="api", key=key)


def with_rest_framework(code):
    from rest_framework.response import Response
    from rest_framework.views import APIView

    handle = run(code, Response=Response, handle_others=lambda *_: Response(status=500)).handle

    class View(APIView):
        def get_exception_handler(self):
            return handle

        def get(self, request, key):
            return Response(work(key))

    urlpatterns.append(path("rest_framework/<key>", View.as_view()))
    return django_application


def with_ninja(code):
    from ninja import NinjaAPI

    api = NinjaAPI()
    run(code, api=api)
    api.get("/{key}")(lambda request, key: work(key))
    urlpatterns.append(path("ninja/", api.urls))
    return django_application


def with_falcon(code):
    app = falcon.App()
    app.add_error_handler(Denied, run(code).refuse)
    app.add_route("/falcon/{key}", SimpleNamespace(on_get=lambda request, response, key: work(key)))
    return app


def with_bottle(code):
    app = bottle.Bottle()
    run(code, app=app)
    app.get("/bottle/<key>")(work)
    return app


def with_throttle(code):
    from rest_framework.response import Response
    from rest_framework.views import APIView

    class View(APIView):
        throttle_classes = (run(code).Throttle,)

        def perform_authentication(self, request):
            if name := request.query_params.get("user"):
                request.user = SimpleNamespace(is_authenticated=True, pk=int(name))

        def get(self, request):
            return Response()

    class Uploads(View):
        throttle_scope = "uploads"

    urlpatterns.extend([path("plain", View.as_view()), path("uploads", Uploads.as_view())])
    return django_application


def statuses(app, *urls):
    def serve(environ, start):  # the test client would raise the exc_info that a server ignores
        return Middleware(app, shoal)(environ, lambda status, headers, *_: start(status, headers))

    client = Client(serve)
    for url in urls:
        response = client.get(url, environ_base={"REMOTE_ADDR": "203.0.113.1"})
        assert ("Retry-After" in response.headers) == (response.status_code == 429), (
            response.headers
        )
        yield str(response.status_code)


builders = with_rest_framework, with_ninja, with_falcon, with_bottle
apps = {build.__name__[5:]: build(code) for build, code in zip(builders, handlers, strict=True)}
throttled = with_throttle(throttle)
for name, app in apps.items():
    print(name, *statuses(app, f"/{name}/{name}", f"/{name}/{name}", f"/{name}/broken"))
series = ["/plain"] * 2, ["/plain?user=7"] * 3, ["/uploads?user=7"] * 4
print("throttle", " | ".join(" ".join(statuses(throttled, *urls)) for urls in series))
