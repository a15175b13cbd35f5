"""A very small shop. `POST /orders` places an order, and `GET /orders` counts them."""

from collections.abc import Iterable
from pathlib import Path
from wsgiref.types import StartResponse, WSGIEnvironment

from pg8000.native import Connection  # type: ignore[import-not-found]

GREETING = "Welcome to the shop"


def orders(place: bool) -> int:
    password = Path("/run/secrets/db_password").read_text().strip()
    with Connection("shop", host="db", password=password, timeout=10) as db:
        db.run("CREATE TABLE IF NOT EXISTS orders (placed timestamptz NOT NULL DEFAULT now())")
        if place:
            db.run("INSERT INTO orders DEFAULT VALUES")
        return int(db.run("SELECT count(*) FROM orders")[0][0])


def application(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
    match request["PATH_INFO"]:
        case "/":
            status, text = "200 OK", GREETING
        case "/orders":
            status, text = "200 OK", f"Orders: {orders(request['REQUEST_METHOD'] == 'POST')}"
        case _:
            status, text = "404 Not Found", "Not found"
    body = f"{text}\n".encode()
    respond(status, [("Content-Type", "text/plain"), ("Content-Length", str(len(body)))])
    return [body]
