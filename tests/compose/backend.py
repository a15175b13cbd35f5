"""The two sides: how each starts, and its commands for a project."""

import hashlib
import subprocess
import threading
from http.server import ThreadingHTTPServer
from pathlib import Path
from typing import Protocol

from harness import host, images
from harness.engine import Engine, ProbeError, cgroup_of

CLUSTER = "compose"
HOSTS = 3


class Backend(Protocol):
    engine: Engine
    registry: str
    # Of the hosts.
    addresses: list[str]

    def up(self, checkout: Path, prune: bool) -> list[str]: ...
    def down(self, project: str) -> list[str]: ...
    def run(self, project: str, service: str) -> list[str]: ...
    def compose(self) -> tuple[list[str], str]:
        """The command, and its flag that confirms a deletion."""


def cgroups(directory: Path) -> list[str]:
    """The cgroups that a side may leave behind. swarm derives their names from its data directories."""
    data = [directory / CLUSTER / str(index + 1) for index in range(HOSTS)]
    return [cgroup_of(directory), *("swarm-" + hashlib.sha256(bytes(path)).hexdigest()[:6] for path in data)]


class Compose:
    def __init__(self, program: str, directory: Path) -> None:
        self.engine, self.registry, self.addresses = Engine(directory, "setup"), images.REGISTRY, [host.ADDRESS]
        host.start("docker", program, self.engine)
        Path("/run/docker.sock").symlink_to(self.engine.socket)
        self.cli = ["docker-compose", "-H", f"unix://{self.engine.socket}"]

    def up(self, checkout: Path, prune: bool) -> list[str]:
        return [*self.cli, "up", "--detach", *(["--remove-orphans"] if prune else [])]

    def down(self, project: str) -> list[str]:
        return [*self.cli, "down", "--remove-orphans"]

    def run(self, project: str, service: str) -> list[str]:
        return [*self.cli, "run", "--rm", "-T", service]

    def compose(self) -> tuple[list[str], str]:
        return self.cli, ""


class Swarm:
    def __init__(self, program: str, directory: Path) -> None:
        self.engine, self.registry = Engine(directory, "setup"), f"{host.ADDRESS}:{images.REGISTRY_PORT}"
        self.engine.socket = Path(f"/run/swarm-dev/{CLUSTER}/1/swarm.sock")
        self.cli = [program, "-H", f"unix://{self.engine.socket}"]
        self.laptop = directory / "laptop"
        self.laptop.mkdir()
        server = ThreadingHTTPServer((host.ADDRESS, images.REGISTRY_PORT), images.Registry)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        # Egress leads only to this namespace, which has the registry, the name server and the journal.
        options = f"--name {CLUSTER} --nodes {HOSTS} --data-root {directory} --egress"
        subprocess.run([program, "dev", "up", *options.split(), "--", "--insecure-registry", self.registry], check=True)
        self.addresses = [node["Status"]["Addr"] for node in self.engine.get("/nodes")]
        if len(self.addresses) != HOSTS:
            raise ProbeError(f"the cluster has {len(self.addresses)} nodes instead of {HOSTS}")

    def up(self, checkout: Path, prune: bool) -> list[str]:
        """Deploys from a path that the nodes cannot see."""
        script = f'mount --bind {checkout.parent} {self.laptop}; cd {self.laptop / checkout.name}; exec "$@"'
        deploy = [*self.cli, "deploy", "--timeout", "40s", *(["--prune"] if prune else [])]
        return ["unshare", "--mount", "sh", "-ec", script, "deploy", *deploy]

    def down(self, project: str) -> list[str]:
        return [*self.cli, "stack", "rm", project]

    def run(self, project: str, service: str) -> list[str]:
        return [*self.cli, "service", "run", f"{project}_{service}"]

    def compose(self) -> tuple[list[str], str]:
        return [*self.cli, "compose"], "--yes"
