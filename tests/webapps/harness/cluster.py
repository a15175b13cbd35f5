"""A three-host `swarm dev` cluster, and the network around it."""

import http.client
import json
import socket
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from harness.images import Image
from harness.process import Process, run, wait_for

NAME = "webapps"
SUBNET = "10.240.7.0/24"
NODES = [f"10.240.7.{index}" for index in (1, 2, 3)]
# The address of the test's own namespace, where clients and external servers run.
OUTSIDE = "10.240.7.254"
STACKS = Path(__file__).resolve().parents[1] / "stacks"


class Cluster:
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.binary, self.work, self.cleanup = binary, work, cleanup
        self.transcript: list[str] = []
        run(binary, "dev", "up", "--name", NAME, "--subnet", SUBNET, "--data-root", work / "data")
        cleanup.callback(wait_for, "the cluster's link to be removed", lambda: len(socket.if_nameindex()) == 1)
        cleanup.callback(run, binary, "dev", "down", "--name", NAME)
        hosts = run(binary, "dev", "ls", "--name", NAME, "--format", "json").stdout.splitlines()
        self.sockets = [Path(json.loads(host)["Socket"]) for host in hosts]
        cleanup.callback(lambda: (work / "daemons.log").write_text(self.daemon_logs()))

    def swarm(self, *arguments: str | Path, environment: dict[str, str] | None = None, status: int = 0) -> str:
        result = run(self.binary, "-H", f"unix://{self.sockets[0]}", *arguments, environment=environment, status=status)
        self.transcript += [result.stdout, result.stderr]
        return result.stdout

    def api(self, path: str) -> Any:
        with closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(30)
            connection.sock.connect(str(self.sockets[0]))
            connection.request("GET", path)
            self.transcript.append(body := connection.getresponse().read().decode())
        return json.loads(body)

    def daemon_logs(self) -> str:
        return "".join(path.with_name("daemon.log").read_text() for path in self.sockets)

    def upload(self, image: Image, to_each_node: bool = False) -> None:
        archive = self.work / "image.tar"
        image.write(archive)
        arguments: list[str | Path] = ["--change", f'ENTRYPOINT ["{image.program.name}"]', archive, image.name]
        if to_each_node:
            for path in self.sockets:
                run(self.binary, "-H", f"unix://{path}", "import", *arguments)
        else:
            self.swarm("import", "--cluster", *arguments)
        archive.unlink()

    def deploy(self, stack: str, revision: int = 1) -> None:
        variables = {"REVISION": str(revision), "OUTSIDE": OUTSIDE}
        self.swarm("stack", "deploy", "--quiet", "-c", STACKS / f"{stack}.yml", stack, environment=variables)

    def route_ca(self) -> Path:
        """The root of `tls: internal`, once all routes have their certificates."""
        wait_for(
            "the certificates", lambda: all(route["ExpiresAt"] for route in self.routes() if route["TLS"] != "off")
        )
        return self.write("route-ca.pem", self.swarm("route", "ca"))

    def routes(self) -> list[dict[str, str]]:
        return [json.loads(line) for line in self.swarm("route", "ls", "--format", "json").splitlines()]

    def write(self, name: str, text: str) -> Path:
        (path := self.work / name).write_text(text)
        return path

    def start(self, name: str, *command: str | Path, environment: dict[str, str] | None = None) -> Process:
        """Runs a program outside the cluster until the scenario ends."""
        return self.cleanup.enter_context(Process(self.work / f"{name}.log", *command, environment=environment))

    def add_client(self, address: str) -> str:
        """Makes `address` available as the source of requests."""
        run("ip", "address", "add", f"{address}/32", "dev", "lo")
        self.cleanup.callback(run, "ip", "address", "del", f"{address}/32", "dev", "lo")
        return address

    def self_signed(self, name: str, subject_alt_name: str) -> tuple[Path, Path]:
        certificate, key = self.work / f"{name}.pem", self.work / f"{name}.pem.key"
        run(
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", f"/CN={name}", "-addext", f"subjectAltName={subject_alt_name}"),
            *("-addext", "basicConstraints=critical,CA:FALSE", "-keyout", key, "-out", certificate),
        )
        return certificate, key
