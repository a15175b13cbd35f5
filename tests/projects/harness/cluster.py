"""A three-host `swarm dev` cluster."""

import json
import socket
from contextlib import ExitStack
from pathlib import Path

from harness.images import ARCHIVES, INSTRUCTIONS
from harness.process import run, wait_for

NAME = "projects"


class Cluster:
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack, *options: str) -> None:
        self.binary, self.work = binary, work
        self.hosts: list[dict[str, str]] = []
        cleanup.callback(self.destroy)
        self.create(*options)

    def create(self, *options: str) -> None:
        run(self.binary, "dev", "up", "--name", NAME, "--data-root", self.work / "data", *options)
        listing = run(self.binary, "dev", "ls", "--name", NAME, "--format", "json").stdout
        self.hosts = [json.loads(line) for line in listing.splitlines()]
        self.live = list(self.hosts)

    def destroy(self) -> None:
        """Deletes all hosts with their disks."""
        for host in self.hosts:
            with (self.work / f"host{host['Index']}.log").open("a") as log:
                log.write(Path(host["Socket"]).with_name("daemon.log").read_text())
        self.hosts = []
        run(self.binary, "dev", "down", "--name", NAME)
        wait_for("the cluster's link to be removed", lambda: len(socket.if_nameindex()) == 1)

    def cut_off(self, node: str) -> None:
        """The node's host never answers again."""
        lost = next(host for host in self.live if node == f"{NAME}-{host['Index']}")
        self.live.remove(lost)
        run(self.binary, "dev", "partition", "--name", NAME, str(lost["Index"]))

    def load_restic(self) -> None:
        """Each host needs it before it can read a backup."""
        archive = self.work / "restic.tar"
        run(Path(__file__).resolve().parents[3] / "scripts/demo-images.sh", "restic", archive)
        for host in self.live:
            run(self.binary, "-H", f"unix://{host['Socket']}", "image", "load", "-i", archive)

    @property
    def addresses(self) -> list[str]:
        return [host["Address"] for host in self.live]

    @property
    def socket(self) -> str:
        return self.live[0]["Socket"]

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
