"""HTTP clients. None of them retries."""

import http.client
import itertools
import json
import socket
import ssl
import threading
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any
from urllib.parse import urljoin, urlsplit
from urllib.request import Request

from harness.cluster import NODES, OUTSIDE
from harness.process import Failure, check


@dataclass(frozen=True)
class Response:
    url: str
    status: int
    headers: http.client.HTTPMessage
    text: str

    def expect(self, status: int) -> "Response":
        check(self.status == status, f"{self.url}: expected {status}, got {self.status}: {self.text[:200]!r}")
        return self

    def json(self) -> Any:
        return json.loads(self.expect(200).text)


class Client:
    """Sends each request on a new connection to the next of `addresses`, and keeps cookies."""

    def __init__(self, ca: Path | None = None, addresses: list[str] = NODES, source: str = OUTSIDE) -> None:
        self.tls = ssl.create_default_context(cafile=ca)
        self.addresses, self.source = itertools.cycle(addresses), source
        self.cookies = CookieJar()

    def connect(self, url: str) -> socket.socket:
        parts = urlsplit(url)
        secure = parts.scheme == "https"
        address = OUTSIDE if parts.hostname == OUTSIDE else next(self.addresses)
        stream = socket.create_connection((address, parts.port or (443 if secure else 80)), 10, (self.source, 0))
        return self.tls.wrap_socket(stream, server_hostname=parts.hostname) if secure else stream

    def request(self, url: str, headers: dict[str, str] | None = None, body: str | None = None) -> Response:
        """A GET, or a POST if there is a body."""
        request = Request(url, body.encode() if body else None, headers or {})
        self.cookies.add_cookie_header(request)
        with closing(http.client.HTTPConnection(request.host)) as connection:
            connection.sock = self.connect(url)
            connection.request(request.get_method(), request.selector, body, dict(request.header_items()))
            response = connection.getresponse()
            self.cookies.extract_cookies(response, request)
            return Response(url, response.status, response.headers, response.read().decode())

    def follow(self, response: Response) -> Response:
        for _ in range(10):
            if "Location" not in response.headers:
                return response
            response = self.request(urljoin(response.url, response.headers["Location"]))
        raise Failure(f"redirect loop at {response.url}")

    def accepts(self, url: str) -> bool:
        try:
            self.connect(url).close()
        except OSError:
            return False
        return True

    def cookie_values(self) -> list[str | None]:
        return [cookie.value for cookie in self.cookies]


class Load:
    """Repeats each action in its own thread during a `with` block, which fails if any call did."""

    def __init__(self, *actions: Callable[[], object]) -> None:
        self.calls = 0
        self.failures: list[str] = []
        self.stop = threading.Event()
        self.threads = [threading.Thread(target=self.repeat, args=[action]) for action in actions]

    def repeat(self, action: Callable[[], object]) -> None:
        while not self.stop.wait(0.05):
            self.calls += 1
            try:
                action()
            except Exception as error:
                self.failures.append(repr(error))

    def __enter__(self) -> "Load":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()
        if not error:
            check(self.calls >= 10 * len(self.threads), f"only {self.calls} requests were sent")
            check(not self.failures, f"{len(self.failures)} of {self.calls} requests failed: {self.failures[:5]}")
