import os
import xmlrpc.client
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from harness.process import Failure, check
from harness.project import Project

USER, PASSWORD = "admin", "example"
WWW_DATA = 33


class WordPress(Project):
    """A record is an item of the media library: a row in MariaDB, and a file in the mounted directory."""

    name = "wordpress"
    port = 8081
    images = ("mariadb", "wordpress")
    servers = ("wordpress", "db")
    volumes = ("db", "files-uploads")
    ready_path = "/wp-admin/install.php"

    def prepare(self, checkout: Path) -> None:
        os.chown(checkout / "uploads", WWW_DATA, WWW_DATA)

    def initialize(self, host: str) -> None:
        form = {
            "weblog_title": "Blog",
            "user_name": USER,
            "admin_password": PASSWORD,
            "admin_password2": PASSWORD,
            "admin_email": "admin@blog.test",
        }
        kind = "application/x-www-form-urlencoded"
        page = self.request(host, "POST", "/wp-admin/install.php?step=2", urlencode(form), kind)
        check("Success!" in page, f"the installation failed: {page}")

    def write(self, host: str, record: str) -> None:
        self.call(host, "wp.uploadFile", {"name": f"{record}.txt", "type": "text/plain", "bits": record.encode()})

    def read(self, host: str) -> list[str]:
        self.request(host, "GET", "/wp-content/uploads/readme.txt")
        items = self.call(host, "wp.getMediaLibrary", {"number": 10_000})
        return [self.request(host, "GET", urlsplit(item["link"]).path) for item in items]

    def call(self, host: str, method: str, argument: dict[str, Any]) -> Any:
        body = xmlrpc.client.dumps((1, USER, PASSWORD, argument), method)
        try:
            response = self.request(host, "POST", "/xmlrpc.php", body, "text/xml")
            check(bool(response), "WordPress sent an empty response, as it does while its database is down")
            return xmlrpc.client.loads(response)[0][0]
        except xmlrpc.client.Fault as fault:
            raise Failure(f"{method} failed: {fault.faultString}") from fault
