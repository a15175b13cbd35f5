"""Clients that speak HTTP/2 over TLS, to a backend that speaks HTTP/1.1."""

import cases_responses
from case import CLOSE, CONTINUE, EARLY, NAMES, Await, Case, Script, filler, numbered, ok
from cases_streams import FORBIDDEN, HINTS
from http2 import data, headers, request

HOST = NAMES["https"]
GET = request("GET /")


def post(*fields: str) -> str:
    return request("POST /", *fields, end=False)


REQUESTS: dict[str, Script] = {
    "get": request("GET /a%2Fb//c?d=[1]&e=%zz"),
    "path-symbols": request('GET /{a}|b?c="d"'),
    "path-utf-8": request("GET /caf\xc3\xa9?\xc3\xa9"),
    "path-space": request("GET /a b"),
    "path-no-slash": request("GET a"),
    "options-asterisk": request("OPTIONS *"),
    "authority-port": request("GET /", host=f"{HOST}:443"),
    "authority-upper-case": request("GET /", host=HOST.upper()),
    "authority-missing": request("GET /", host=None),
    "host-only": request("GET /", f"host: {HOST}", host=None),
    "host-and-authority": request("GET /", f"host: {HOST}"),
    "host-conflict": request("GET /", "host: other.test"),
    "cookies": request("GET /", "cookie: a=1", "x-a: a", "cookie: b=2"),
    "150-cookies": request("GET /", *(f"cookie: c{number}=1" for number in range(150))),
    "150-fields": request("GET /", *(field.lower() for field in numbered(150))),
    "20-kb-field": request("GET /", f"x-a: {filler(20_000)}"),
    "repeated-field": request("GET /", "x-a: 2", "x-a: 1"),
    "empty-field": request("GET /", "x-a: "),
    "upper-case-field": request("GET /", "X-A: a"),
    "newline-in-field": request("GET /", "x-a: a\r\nx-b: b"),
    "connection-field": request("GET /", "connection: keep-alive"),
    "te-trailers": request("GET /", "te: trailers"),
    "transfer-encoding": [post("transfer-encoding: chunked"), data("0\r\n\r\n")],
    "post": [post("content-length: 5"), data("hello")],
    "post-no-body": request("POST /"),
    "post-no-length": [post(), 0.1, data("hel", end=False), data("lo")],
    "post-empty-data": [post("content-length: 0"), data("")],
    "get-empty-data": [request("GET /", end=False), 0.1, data("")],
    "get-with-body": [request("GET /", "content-length: 5", end=False), data("hello")],
    "shorter-than-length": [post("content-length: 9"), 0.1, data("hello")],
    "longer-than-length": [post("content-length: 3"), 0.1, data("hello")],
    "trailers": [post("trailer: x-sum"), 0.1, data("hello", end=False), headers("x-sum: 1")],
    "two-streams": [GET, request("GET /", stream=3)],
}

REPLIES = ["1-mb", "204", "304-length", "chunked", "trailers", "until-close", "truncated", "truncated-chunks", "none"]
FIELDS = ["cookies", "latin-1", "150-fields", "keep-alive", "upgrade-offer"]

EXCHANGES: dict[str, tuple[Script, Script | None]] = {
    **{name: (send, None) for name, send in REQUESTS.items()},
    **{f"response-{name}": (GET, cases_responses.REPLIES[name]) for name in REPLIES},
    **{f"response-{name}": (GET, ok(*cases_responses.FIELDS[name])) for name in FIELDS},
    "head": (request("HEAD /"), cases_responses.TO_HEAD["length"]),
    "interim-103": (GET, [HINTS, 0.1, ok(), CLOSE]),
    "early-reply": ([post("content-length: 50000"), data("start", end=False)], [EARLY, 0.1, FORBIDDEN]),
    "expect": (
        [post("expect: 100-continue", "content-length: 5"), Await("HTTP/2 100"), data("hello")],
        [EARLY, CONTINUE, ok()],
    ),
}

CASES = [Case(f"h2.{name}", send, reply, protocol="h2") for name, (send, reply) in EXCHANGES.items()]
