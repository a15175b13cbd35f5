"""The notation of cases: a script for the client, and one for each request that reaches the backend.

A step is text to send (Latin-1, so one character is one byte), a pause in seconds, an `Await` or an `Action`.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal

NAMES = {"http": "plain.test", "https": "localhost"}
# Tells the backend's responses from those that a proxy generates.
ORIGIN = "X-Origin: backend"
# Without these, some peers add values of their own.
CLIENT_FIELDS = ("User-Agent: test", "Accept-Encoding: identity")
CHUNKED = "Transfer-Encoding: chunked"
# A client's claim about itself in a forwarded header.
FORGED = "203.0.113.9"


class Action(Enum):
    CLOSE = auto()
    HALF_CLOSE = auto()
    RESET = auto()
    # As the first step of a reply: start without waiting for the request's body.
    EARLY = auto()
    # Sends 100 if the request expects it, and waits for the body.
    CONTINUE = auto()


CLOSE, HALF_CLOSE, RESET, EARLY, CONTINUE = Action


@dataclass(frozen=True)
class Await:
    """Waits until the client or the backend has received the text. A timeout is part of the result."""

    text: str


Step = str | float | Await | Action
Script = Step | list[Step]


def steps(script: Script) -> list[Step]:
    return script if isinstance(script, list) else [script]


@dataclass(frozen=True)
class Case:
    name: str
    send: Script
    # The reply to the first request that reaches the backend, and to the second. The default is 200.
    reply: Script | None = None
    second_reply: Script | None = None
    protocol: Literal["http", "https", "h2"] = "http"
    # Whether to send one more request at the end, to see if the connection is still usable.
    reuse: bool = True

    def methods(self) -> list[str]:
        """One for each HTTP/1 request that starts a step."""
        found = (re.match(r"\s*(\S+)\s.*HTTP/", step) for step in steps(self.send) if isinstance(step, str))
        return [match[1] for match in found if match] or ["GET"]


def head(*lines: str) -> str:
    return "".join(f"{line}\r\n" for line in (*lines, ""))


def request(line: str, *fields: str, body: str = "", host: str | None = NAMES["http"]) -> str:
    """Adds the version, unless `line` has one, and no framing."""
    line = line if "HTTP/" in line else f"{line} HTTP/1.1"
    return head(line, *([] if host is None else [f"Host: {host}"]), *CLIENT_FIELDS, *fields) + body


def get(*fields: str) -> str:
    return request("GET /", *fields)


def post(*fields: str, body: str = "") -> str:
    return request("POST /", *fields, body=body)


def length(size: int | str) -> str:
    return f"Content-Length: {size}"


def response(status: int | str, *fields: str, body: str = "") -> str:
    """`status` is a code or a whole status line. Adds no framing."""
    reasons = {200: "OK", 204: "No Content", 206: "Partial Content", 302: "Found", 304: "Not Modified"}
    line = status if isinstance(status, str) else f"HTTP/1.1 {status} {reasons[status]}"
    typed = status in (204, 304) or any(field.lower().startswith("content-type") for field in fields)
    return head(line, ORIGIN, *([] if typed else ["Content-Type: text/plain"]), *fields) + body


def ok(*fields: str, status: int | str = 200, body: str = "done") -> str:
    return response(status, *fields, length(len(body)), body=body)


def chunk(data: str) -> str:
    return f"{len(data):x}\r\n{data}\r\n"


def chunks(*parts: str, trailers: Sequence[str] = ()) -> str:
    return "".join(map(chunk, parts)) + head("0", *trailers)


def numbered(count: int) -> list[str]:
    return [f"X-Field-{number}: {number}" for number in range(count)]


def filler(size: int) -> str:
    """Text in which a lost or swapped block shows."""
    return "".join(f"{number:07x}." for number in range(size // 8 + 1))[:size]
