"""A very small shop. `POST /orders` places an order, and `GET /orders` counts them.

With a volume at /uploads, `PUT /photo` stores one photo. Run as a program, this file is a worker that ships the orders.
"""

import time
from collections.abc import Iterable
from pathlib import Path
from wsgiref.types import StartResponse, WSGIEnvironment

from pg8000.native import Connection  # type: ignore[import-not-found]

GREETING = "Welcome to the shop"
PHOTO = Path("/uploads/photo")
PHOTO_BYTES_MAX = 1 << 20


def connect() -> Connection:
    password = Path("/run/secrets/db_password").read_text().strip()
    db = Connection("shop", host="db", password=password, timeout=10)
    db.run("CREATE TABLE IF NOT EXISTS orders (placed timestamptz NOT NULL DEFAULT now(), shipped timestamptz)")
    return db


def orders(place: bool) -> int:
    with connect() as db:
        if place:
            db.run("INSERT INTO orders DEFAULT VALUES")
        return int(db.run("SELECT count(*) FROM orders")[0][0])


def page(request: WSGIEnvironment) -> tuple[str, bytes]:
    match request["REQUEST_METHOD"], request["PATH_INFO"]:
        case _, "/":
            return "200 OK", GREETING.encode()
        case method, "/orders":
            return "200 OK", f"Orders: {orders(method == 'POST')}".encode()
        case "PUT", "/photo" if PHOTO.parent.is_mount():
            PHOTO.write_bytes(request["wsgi.input"].read(PHOTO_BYTES_MAX))
            return "200 OK", b"Saved"
        case "GET", "/photo" if PHOTO.exists():
            return "200 OK", PHOTO.read_bytes()
        case _:
            return "404 Not Found", b"Not found"


def application(request: WSGIEnvironment, respond: StartResponse) -> Iterable[bytes]:
    status, content = page(request)
    body = content + b"\n"
    respond(status, [("Content-Type", "text/plain"), ("Content-Length", str(len(body)))])
    return [body]


def ship_orders() -> None:
    while True:
        with connect() as db:
            for (placed,) in db.run("UPDATE orders SET shipped = now() WHERE shipped IS NULL RETURNING placed"):
                print(f"Shipped the order of {placed}", flush=True)
        time.sleep(5)


if __name__ == "__main__":
    ship_orders()
