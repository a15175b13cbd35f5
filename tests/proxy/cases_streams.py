"""HTTP/1 exchanges in which order and timing matter: upgrades, 1xx, early replies, slow peers and pipelining."""

from case import (
    CHUNKED,
    CLOSE,
    CONTINUE,
    EARLY,
    HALF_CLOSE,
    NAMES,
    Await,
    Case,
    Step,
    chunk,
    chunks,
    get,
    head,
    length,
    ok,
    post,
    request,
    response,
)

WEBSOCKET = ("Connection: Upgrade", "Upgrade: websocket")
KEY = ("Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Version: 13")
EXPECT = "Expect: 100-continue"
HINTS = head("HTTP/1.1 103 Early Hints", "Link: </a.css>; rel=preload")
FORBIDDEN = ok(status="HTTP/1.1 403 Forbidden")
TLS = NAMES["https"]


def switch(protocol: str = "websocket") -> str:
    return head("HTTP/1.1 101 Switching Protocols", "Connection: Upgrade", f"Upgrade: {protocol}")


PING: list[Step] = [Await("HTTP/1.1 101"), "ping\0\xff"]
PONG: list[Step] = [Await("ping"), "pong\0\xff", CLOSE]

CASES = [
    Case("upgrade.websocket", [get(*WEBSOCKET, *KEY), *PING], [switch(), *PONG]),
    Case("upgrade.firefox", [get("Connection: keep-alive, Upgrade", "Upgrade: websocket"), *PING], [switch(), *PONG]),
    Case("upgrade.capitals", [get("Connection: upgrade", "Upgrade: WebSocket"), *PING], [switch(), *PONG]),
    Case("upgrade.docker", [post("Connection: Upgrade", "Upgrade: tcp", length(0)), *PING], [switch("tcp"), *PONG]),
    Case("upgrade.server-first", get(*WEBSOCKET), [switch() + "hello", 0.1, CLOSE]),
    Case("upgrade.half-close", [get(*WEBSOCKET), *PING, HALF_CLOSE], [switch(), 0.3, *PONG]),
    Case("upgrade.other-protocol", get(*WEBSOCKET), [switch("tcp"), 0.1, CLOSE]),
    Case("upgrade.unasked", get(), [switch(), 0.1, CLOSE]),
    Case("upgrade.declined", get(*WEBSOCKET)),
    Case("upgrade.rejected", get(*WEBSOCKET), FORBIDDEN),
    Case("upgrade.required", get(), ok(*WEBSOCKET, status="HTTP/1.1 426 Upgrade Required")),
    Case("upgrade.without-connection", get("Upgrade: websocket")),
    Case("upgrade.without-upgrade", get("Connection: Upgrade")),
    Case("upgrade.with-body", post(*WEBSOCKET, length(5), body="hello")),
    Case("upgrade.http-1.0", request("GET / HTTP/1.0", *WEBSOCKET)),
    Case("upgrade.h2c", get("Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "Http2-Settings: AAMAAABk")),
    Case("expect.continue", [post(EXPECT, length(5)), Await(" 100 "), "hello"], [EARLY, CONTINUE, ok()]),
    Case("expect.ignored-by-backend", [post(EXPECT, length(5)), 0.3, "hello"]),
    Case("expect.body-at-once", post(EXPECT, length(5), body="hello")),
    Case("expect.empty-body", post(EXPECT, length(0))),
    Case("expect.capitals", [post("Expect: 100-Continue", length(5)), 0.2, "hello"]),
    Case("expect.rejected", post(EXPECT, length(5)), [EARLY, FORBIDDEN, CLOSE], reuse=False),
    Case("expect.unknown", post("Expect: other", length(5), body="hello")),
    Case("interim.100-unasked", get(), [head("HTTP/1.1 100 Continue"), 0.1, ok(), CLOSE]),
    Case("interim.102", get(), [head("HTTP/1.1 102 Processing"), 0.1, ok(), CLOSE]),
    Case("interim.103", get(), [HINTS, 0.1, ok(), CLOSE]),
    Case("interim.103-twice-at-once", get(), [HINTS + HINTS + ok(), CLOSE]),
    Case("interim.103-http-1.0", request("GET / HTTP/1.0"), [HINTS, 0.1, ok(), CLOSE]),
    Case("early.rejected", post(length(1 << 20), body="start"), [EARLY, 0.1, FORBIDDEN], reuse=False),
    Case("early.closed", post(length(1 << 20), body="start"), [EARLY, 0.1, FORBIDDEN, CLOSE], reuse=False),
    Case("early.body-follows", [post(length(10), body="start"), 0.4, "later"], [EARLY, 0.1, ok()]),
    Case("early.no-response", post(length(1 << 20), body="start"), [EARLY, 0.1, CLOSE], reuse=False),
    Case("stream.upload", [post(CHUNKED), 0.1, chunk("first"), Await("first"), chunks("last")]),
    Case("stream.download", get(), [response(200, CHUNKED, body=chunk("first")), Await("first"), chunks("last")]),
    Case("stream.head-first", get(), [response(200, CHUNKED), Await("200 OK"), chunks("last")]),
    Case(
        "stream.events",
        get(),
        [response(200, "Content-Type: text/event-stream", body="data: 1\n\n"), Await("data: 1"), "data: 2\n\n", CLOSE],
    ),
    Case("slow.request-head", [get()[:20], 1.0, get()[20:-1], 1.0, "\n"]),
    Case("slow.request-body", [post(length(10), body="start"), 2.0, "later"]),
    Case("slow.response-head", get(), [2.0, ok()[:10], 0.5, ok()[10:]]),
    Case("slow.response-body", get(), [ok()[:-2], 2.0, ok()[-2:]]),
    Case("slow.single-bytes", [step for byte in post(length(2), body="hi") for step in (byte, 0.002)]),
    Case("abort.half-close", [get(), 0.1, HALF_CLOSE], [0.3, ok()], reuse=False),
    Case("abort.short-body", [post(length(10), body="start"), 0.2, HALF_CLOSE], reuse=False),
    Case("abort.short-chunks", [post(CHUNKED, body=chunk("start")), 0.2, HALF_CLOSE], reuse=False),
    Case("pipeline.gets", [request("GET /1"), request("GET /2"), request("GET /3")], [0.1, ok(body="first")]),
    Case("pipeline.mixed", [post(length(5), body="hello"), request("HEAD /2"), request("GET /3")]),
    Case("pipeline.after-close", [get("Connection: close"), request("GET /2")]),
    Case("pipeline.after-404", [request("GET /", host="other.test"), request("GET /2")]),
    Case("pipeline.malformed-second", [get(), get("X-A: a\0b")]),
    Case("pipeline.request-in-body", post(length(len(get())), body=get())),
    Case("retry.get", [get(), Await("done"), 0.1, request("GET /2")], None, CLOSE),
    Case("retry.post", [get(), Await("done"), 0.1, post(length(5), body="hello")], None, CLOSE),
    Case("retry.idle-closed", [get(), Await("done"), 0.2, post(length(5), body="hello")], [ok(), 0.05, CLOSE]),
    Case("tls.get", request("GET /a?b", host=TLS), protocol="https"),
    Case("tls.host-port", request("GET /", host=f"{TLS}:443"), protocol="https"),
    Case("tls.other-host", request("GET /", host="other.test"), protocol="https"),
    Case("tls.http-1.0", request("GET / HTTP/1.0", host=TLS), protocol="https"),
    Case("tls.websocket", [request("GET /", *WEBSOCKET, host=TLS), *PING], [switch(), *PONG], protocol="https"),
]
