from flask import Flask, request

from shoal import Denied, Shoal
from shoal.wsgi import Middleware, too_many_requests

app = Flask(__name__)
shoal = Shoal()
app.wsgi_app = Middleware(app.wsgi_app, shoal)
app.register_error_handler(Denied, too_many_requests)


@app.before_request
def by_address():
    if request.endpoint != "health":
        shoal.limit(rule="api", address=request.remote_addr)


@app.get("/")
def index():
    return "OK\n"


@app.get("/health")
def health():
    shoal.take(rule="health", key="check", cost=0)
    return "OK\n"
