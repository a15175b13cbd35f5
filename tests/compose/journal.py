"""Collects what containers report with `note WORD`, in order. It uses HTTP: a shared mount would affect placement."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.engine import TIMEOUT, ProbeError
from harness.host import ADDRESS

PORT = 7000


class Journal:
    """The entries of one project, each as "SERVICE WORD"."""

    def __init__(self, project: str) -> None:
        self.url = f"http://{ADDRESS}:{PORT}/{project}"
        self.entries: list[str] = []
        self.changed = threading.Condition()
        self.taken = 0
        JOURNALS[project] = self

    def add(self, entry: str) -> None:
        with self.changed:
            self.entries.append(entry)
            self.changed.notify_all()

    def gets(self, entry: str, seconds: float, count: int = 1) -> bool:
        """Whether an entry that has not been taken is there in time."""
        with self.changed:
            return self.changed.wait_for(lambda: self.entries[self.taken :].count(entry) >= count, seconds)

    def take(self, *awaited: str) -> list[str]:
        """Waits for some entries, and returns all since the last call."""
        for entry in awaited:
            if not self.gets(entry, TIMEOUT, awaited.count(entry)):
                raise ProbeError(f"timed out waiting for {entry!r}; got {self.entries[self.taken :]}")
        fresh = self.entries[self.taken :]
        self.taken += len(fresh)
        return fresh


JOURNALS: dict[str, Journal] = {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        _, project, service, word = self.path.split("/", 3)
        JOURNALS[project].add(f"{service} {word}")
        self.send_response(200)
        self.end_headers()


def serve() -> None:
    threading.Thread(target=ThreadingHTTPServer((ADDRESS, PORT), Handler).serve_forever, daemon=True).start()
