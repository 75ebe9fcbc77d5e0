"""The rest of the page's Flask application."""

from app import app, shoal


@app.get("/health")
def health():
    return "OK"


@app.post("/login")
def login():
    shoal.take(rule="login", key="mallory")
    return "", 401
