"""A three-host `swarm dev` cluster."""

import json
import shutil
import socket
from contextlib import ExitStack
from pathlib import Path

from harness.images import ARCHIVES, INSTRUCTIONS
from harness.process import run, wait_for

NAME = "projects"


class Cluster:
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.binary, self.work = binary, work
        run(binary, "dev", "up", "--name", NAME, "--data-root", work / "data")
        cleanup.callback(wait_for, "the cluster's link to be removed", lambda: len(socket.if_nameindex()) == 1)
        cleanup.callback(run, binary, "dev", "down", "--name", NAME)
        listing = run(binary, "dev", "ls", "--name", NAME, "--format", "json").stdout
        hosts = [json.loads(line) for line in listing.splitlines()]
        self.addresses: list[str] = [host["Address"] for host in hosts]
        self.socket: str = hosts[0]["Socket"]
        for host in hosts:
            log = Path(host["Socket"]).with_name("daemon.log")
            cleanup.callback(shutil.copy, log, work / f"host{host['Index']}.log")

    def swarm(self, *arguments: str | Path) -> str:
        """Runs a command that must succeed, and appends its output to commands.log."""
        # A deploy has no timeout of its own while a migration runs.
        result = run("timeout", "--foreground", "10m", self.binary, "-H", f"unix://{self.socket}", *arguments)
        with (self.work / "commands.log").open("a") as log:
            print("$ swarm", *arguments, f"\n{result.stdout}{result.stderr}", file=log)
        return result.stdout

    def rows(self, *arguments: str) -> list[dict[str, str]]:
        return [json.loads(line) for line in self.swarm(*arguments, "--format", "json").splitlines()]

    def upload(self, image: str) -> None:
        changes = [f"--change={instruction}" for instruction in INSTRUCTIONS[image]]
        self.swarm("import", "--cluster", *changes, ARCHIVES / f"{image}.tar", f"projects/{image}:1")
