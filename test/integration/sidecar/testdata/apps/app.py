from flask import Flask, after_this_request, request

from shoal import Denied, Shoal

app = Flask(__name__)
shoal = Shoal()


@app.errorhandler(Denied)
def too_many_requests(denied):
    return "Too many requests\n", 429, denied.headers


@app.before_request
def limit():
    if request.path == "/health":
        decision = shoal.take(rule="health", key="check", cost=0)
    else:
        decision = shoal.take(rule="api", address=request.remote_addr)

    @after_this_request
    def add_headers(response):
        response.headers.extend(decision.headers)
        return response


@app.get("/")
@app.get("/health")
def index():
    return "OK\n"
