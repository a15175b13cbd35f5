"""What a test needs to know of a project."""

import json
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.process import check, check_equal


class Project(ABC):
    """A Compose project, and a client of its application that uses only the published port of `host`.

    A record is a unique string of lowercase letters, digits and dashes. Methods raise an exception on failure and do
    not retry. The projects' ports differ, so they can share a cluster.
    """

    name: str
    port: int
    images: Sequence[str]
    # The services that keep running. Each is listed before those that it depends on.
    servers: Sequence[str]
    # The volumes that hold the records, without the prefix of the project.
    volumes: Sequence[str]
    headers: Mapping[str, str] = {}
    # Responds with 200 once the application is ready for `initialize`.
    ready_path: str
    timeout: float = 60

    def prepare(self, checkout: Path) -> None:  # noqa: B027
        """Does what a user would do in a new checkout."""

    def initialize(self, host: str) -> None:  # noqa: B027
        """Sets the application up after its first deploy."""

    @abstractmethod
    def write(self, host: str, record: str) -> None:
        """Returns once the application has acknowledged the record."""

    @abstractmethod
    def read(self, host: str) -> list[str]:
        """All records, in any order."""

    def verify(self, host: str, records: Sequence[str]) -> None:
        check_equal(f"records at {host}", sorted(self.read(host)), sorted(records))

    def request(self, host: str, method: str, path: str, body: str | None = None, kind: str = "text/plain") -> str:
        with closing(HTTPConnection(host, self.port, timeout=self.timeout)) as connection:
            connection.request(method, path, body, {"Content-Type": kind, **self.headers})
            response = connection.getresponse()
            text = response.read().decode()
        check(response.status < 300, f"{method} {host}:{self.port}{path} returned {response.status}: {text[-500:]}")
        return text

    def request_json(self, host: str, method: str, path: str, body: object = None) -> Any:
        text = self.request(host, method, path, None if body is None else json.dumps(body), "application/json")
        return json.loads(text) if text else None
