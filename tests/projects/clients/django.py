import hashlib

from harness.project import Project


class Django(Project):
    """A record is a row in PostgreSQL. It counts once the worker has added its digest."""

    name = "django"
    port = 8082
    images = ("postgres", "django")
    servers = ("worker", "web", "db")
    volumes = ("db",)
    ready_path = "/notes"

    def write(self, host: str, record: str) -> None:
        self.request_json(host, "POST", "/notes", {"text": record})

    def read(self, host: str) -> list[str]:
        notes = self.request_json(host, "GET", "/notes")
        return [text for text, digest in notes.items() if digest == hashlib.sha256(text.encode()).hexdigest()]
