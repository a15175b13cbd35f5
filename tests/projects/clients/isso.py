from harness.project import Project


class Isso(Project):
    """A record is a comment in SQLite. Traefik finds the comment server through the Docker socket."""

    name = "isso"
    port = 8084
    images = ("traefik", "isso")
    servers = ("traefik", "comments")
    volumes = ("dir-db",)
    headers = {"Host": "comments.test"}
    ready_path = "/info"

    def write(self, host: str, record: str) -> None:
        self.request_json(host, "POST", "/new?uri=/article", {"title": "Article", "text": record})

    def read(self, host: str) -> list[str]:
        return [comment["text"] for comment in self.request_json(host, "GET", "/?uri=/article&plain=1")["replies"]]
