"""A project on a cluster, and the records that it must serve."""

import shutil
import time
from collections.abc import Callable
from functools import partial
from http.client import HTTPException
from pathlib import Path

from harness.cluster import Cluster
from harness.process import Failure, check, check_equal, run
from harness.project import Project

SOURCES = Path(__file__).resolve().parents[1] / "compose"


def eventually(attempt: Callable[[], object], timeout: float = 120) -> None:
    """Retries until `attempt` succeeds, and otherwise raises its last error."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            attempt()
            return
        except (Failure, OSError, HTTPException):
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


class Deployment:
    def __init__(self, cluster: Cluster, project: Project, *overrides: str) -> None:
        self.cluster, self.project = cluster, project
        self.checkout = cluster.work / project.name
        self.files = [self.checkout / name for name in ("compose.yaml", *overrides)]
        self.records: list[str] = []
        self.release = 1

    def install(self) -> None:
        shutil.copytree(SOURCES / self.project.name, self.checkout)
        run("git", "-C", self.checkout, "init")
        run("git", "-C", self.checkout, "add", ".")
        self.project.prepare(self.checkout)
        for image in self.project.images:
            self.cluster.upload(image)
        self.deploy()
        host = self.cluster.addresses[0]
        eventually(lambda: self.project.request(host, "GET", self.project.ready_path))
        self.project.initialize(host)

    def deploy(self) -> None:
        (self.checkout / ".env").write_text(f"RELEASE={self.release}\n")
        self.cluster.swarm("deploy", *(f"--file={file}" for file in self.files))

    def write(self) -> None:
        record = f"record-{len(self.records)}"
        self.project.write(self.cluster.addresses[0], record)
        self.records.append(record)

    def verify(self) -> None:
        """Waits until every host serves exactly the records that were written."""
        for host in self.cluster.addresses:
            eventually(partial(self.project.verify, host, self.records))

    def containers(self) -> set[str]:
        label = f"label=com.docker.compose.project={self.project.name}"
        return set(self.cluster.swarm("ps", "--quiet", "--filter", label).split())

    def check_replaced(self, old: set[str]) -> None:
        running = self.containers()
        check(not running & old, f"containers were not replaced: {running & old}")
        check_equal("running containers", len(running), len(self.project.servers))

    def crash(self) -> None:
        old = self.containers()
        self.cluster.swarm("kill", *(f"{self.project.name}-{service}-1" for service in self.project.servers))
        eventually(lambda: self.check_replaced(old))

    def deploy_unchanged(self) -> None:
        old = self.containers()
        self.deploy()
        check_equal("containers after an unchanged deploy", self.containers(), old)

    def redeploy(self) -> None:
        """Changes a variable that every service uses."""
        old = self.containers()
        self.release += 1
        self.deploy()
        eventually(lambda: self.check_replaced(old))

    def move_volumes(self) -> None:
        """Moves each volume to another node and deletes the old copy, so that no record can come from there."""
        for name in self.project.volumes:
            volume = f"{self.project.name}_{name}"
            source = self.node_of(volume)
            self.cluster.swarm("volume", "move", volume)
            check(self.node_of(volume) != source, f"{volume} is still on {source}")
            self.cluster.swarm("volume", "rm", "--node", source, volume)

    def lose_host(self) -> None:
        """Turns backups on, and loses the host of the first volume."""
        cluster, target = self.cluster, self.cluster.work / "target"
        target.mkdir()
        cluster.load_restic()
        cluster.swarm("backup", "target", "create", "--restic-image=restic:test", "offsite", target)
        with (self.checkout / "compose.yaml").open("a") as file:
            file.write("x-backup: {target: offsite, max_freeze: 1m}\n")
        self.deploy()
        cluster.swarm("backup", "run", "offsite")
        lost = self.node_of(f"{self.project.name}_{self.project.volumes[0]}")
        cluster.cut_off(lost)
        state = ("node", "inspect", "--format={{.Status.State}}", lost)
        eventually(lambda: check_equal(f"the state of {lost}", cluster.swarm(*state).strip(), "down"))
        cluster.swarm("backup", "restore")

    def lose_all_hosts(self) -> None:
        cluster = self.cluster
        cluster.swarm("backup", "run", "offsite")
        cluster.destroy()
        cluster.create("--nodes=1", "--no-join", "--subnet=10.240.99.0/24")
        cluster.load_restic()
        source = ("--restore-from", str(cluster.work / "target"), "--restic-image=restic:test")
        cluster.swarm("init", "--advertise-addr", cluster.addresses[0], *source)

    def node_of(self, volume: str) -> str:
        copies = self.cluster.rows("volume", "ls", "--cluster")
        nodes = [copy["Node"] for copy in copies if copy["Name"] == volume and copy["Status"] == "current"]
        check_equal(f"current copies of {volume}", len(nodes), 1)
        return nodes[0]
