"""A cluster, a Docker host, and the commands that move a project between them."""

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.cluster import NAME, Cluster
from harness.docker import Docker
from harness.process import check, run

# Of a Docker host that is no node.
OLD_HOST = "192.0.2.2"


class Site:
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.work, self.cleanup, self.cluster = work, cleanup, Cluster(binary, work, cleanup)
        self.checkout = work / "shop"

    def start_docker(self, on_a_node: bool = False) -> None:
        if on_a_node:
            self.docker = Docker(self.work / "docker", self.cleanup, "nsenter", f"--net=/run/netns/swarm-{NAME}-1")
            return
        for line in (
            "netns add old",
            "link add old type veth peer name eth0 netns old",
            "address add 192.0.2.1/24 dev old",
            "link set old up",
            f"-n old address add {OLD_HOST}/24 dev eth0",
            "-n old link set eth0 up",
            "-n old link set lo up",
        ):
            run("ip", *line.split())
        self.cleanup.callback(run, "sh", "-c", "ip link delete old; ip netns delete old")
        self.docker = Docker(self.work / "docker", self.cleanup, "nsenter", "--net=/run/netns/old")

    def start_second_docker(self) -> Docker:
        """On a host that is linked to that of the first. It gets `small:1` too."""
        run("ip", "netns", "add", "older")
        self.cleanup.callback(run, "ip", "netns", "delete", "older")
        for line in (
            "-n old link add eth1 up type veth peer name eth0 netns older",
            "-n old address add 198.51.100.1/24 dev eth1",
            "-n older address add 198.51.100.2/24 dev eth0",
            "-n older link set eth0 up",
            "-n older link set lo up",
        ):
            run("ip", *line.split())
        second = Docker(self.work / "second", self.cleanup, "nsenter", "--net=/run/netns/older")
        self.docker("save", "--output", self.work / "saved.tar", "small:1")
        second("load", "--input", self.work / "saved.tar")
        return second

    def import_busybox(self) -> None:
        """Only Docker gets it, as `small:1`."""
        programs = self.work / "image/bin"
        programs.mkdir(parents=True)
        run(shutil.copy(shutil.which("busybox") or "busybox", programs), "--install", programs)
        run("tar", "-C", programs.parent, "-cf", self.work / "image.tar", ".")
        self.docker("import", "--change=VOLUME /state", self.work / "image.tar", "small:1")

    def write(self, name: str, text: str) -> None:
        self.checkout.mkdir(exist_ok=True)
        (self.checkout / name).write_text(text)

    def command(self, *arguments: str) -> list[str]:
        return [
            "env",
            "-C",
            str(self.checkout),
            str(self.cluster.binary),
            f"-Hunix://{self.cluster.socket}",
            *arguments,
        ]

    def swarm(self, *arguments: str, status: int = 0) -> str:
        """Runs in the checkout, and returns both streams."""
        done = run("timeout", "--foreground", "5m", *self.command(*arguments), status=status)
        with (self.work / "commands.log").open("a") as log:
            print("$ swarm", *arguments, f"\n{done.stdout}{done.stderr}", file=log)
        return done.stdout + done.stderr

    def move(self, *arguments: str, status: int = 0) -> str:
        return self.swarm("deploy", "--from", self.docker.address, *arguments, status=status)

    def move_until(self, step: str) -> None:
        """Kills the client when its output or its log of requests has `step`."""
        command, lines = self.command("--debug", "deploy", "--from", self.docker.address), [""]
        with subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as client:
            while step not in lines[-1] and client.stdout and (line := client.stdout.readline()):
                lines.append(line)
            client.kill()
        check(step in lines[-1], f"the move ended before {step!r}:\n{''.join(lines[-20:])}")

    def remove_volumes(self) -> None:
        for copy in self.cluster.rows("volume", "ls", "--cluster"):
            if copy["Status"] == "current":
                self.swarm("volume", "rm", "--force", "--node", copy["Node"], copy["Name"])
