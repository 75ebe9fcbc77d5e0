"""The routes of routes_test.go in Flask. $BETWEEN puts other middleware on both sides."""

import os

import routes_work
from asgiref.sync import ThreadSensitiveContext
from asgiref.wsgi import WsgiToAsgi
from flask import Blueprint, Flask, Response, request
from flask_restful import Api, Resource
from werkzeug.middleware.proxy_fix import ProxyFix

from shoal import Denied, Shoal
from shoal.wsgi import Middleware, too_many_requests

shoal = Shoal()
app = Flask(__name__)


def refuse(denied):
    return Response(f"denied by {denied.rule}", 429, denied.headers)


if os.environ.get("BETWEEN"):  # without a handler, Flask makes a 500 of every denial
    app.wsgi_app = ProxyFix(Middleware(ProxyFix(app.wsgi_app), shoal, on_denied=refuse))
else:
    app.wsgi_app = Middleware(app.wsgi_app, shoal)
    app.register_error_handler(
        Denied, lambda denied: (refuse if request.path == "/own" else too_many_requests)(denied)
    )


async def behind_asgiref(scope, receive, send):
    async with ThreadSensitiveContext():  # or all requests would share one thread
        await WsgiToAsgi(app)(scope, receive, send)


@app.get("/limited")
@app.get("/own")
def limited():
    shoal.limit(rule="three", key=request.args["key"])
    return "OK"


class Limited(Resource):
    """Flask-RESTful makes a 500 of a denial, whatever handler the application has."""

    def get(self):
        return limited()


nested = Blueprint("nested", __name__, url_prefix="/nested")
Api(nested).add_resource(Limited, "/limited")
app.register_blueprint(nested)


@app.get("/twice")
def twice():
    shoal.limit(rule="ten", key=request.args["key"])
    return limited()


@app.get("/work", defaults={"wait": 0})
@app.get("/queued", endpoint="queued", defaults={"wait": 600})
def work(wait):
    shoal.hold(rule="two", key=request.args["key"], wait=wait)
    routes_work.work(request.args["key"])
    return "OK"


@app.get("/stream")
def stream():
    shoal.hold(rule="two", key=request.args["key"])
    return routes_work.lines(request.args["key"])


@app.get("/fail")
def fail():
    shoal.hold(rule="two", key=request.args["key"])
    raise LookupError("the view's own")


@app.get("/uncaught")
def uncaught():
    shoal.take(rule="three", key=request.args["key"])
    return "OK"


@app.get("/caught")
def caught():
    try:
        shoal.take(rule="three", key=request.args["key"])
    except Denied as denied:
        raise LookupError("the view's own") from denied
    return "OK"
