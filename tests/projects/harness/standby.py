"""What the tests of standby volumes share. All times are Unix times in seconds."""

import json
import os
import shutil
import signal
import socket
import sys
import tempfile
import time
import uuid
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Event

from harness.cluster import NAME
from harness.deployment import eventually
from harness.power import PoweredCluster
from harness.process import Failure, check, check_equal
from harness.project import Project


@dataclass
class Standby:
    volumes: list[str]
    source: str
    target: str
    time: float


def standby_of(cluster: PoweredCluster, volume: str, after: float = 0) -> Standby:
    """The last recorded round of the volume's group, which must be later than `after`."""
    client = HTTPConnection("swarm")
    with cluster.machines[f"{NAME}-{cluster.live[0]['Index']}"].connect() as client.sock:
        client.request("GET", "/standbys")
        response = client.getresponse()
        body = response.read().decode()
    check_equal(f"the status of GET /standbys ({body})", response.status, 200)
    for group in json.loads(body):
        if volume in group["Volumes"] and (copy := group["Copy"]) and copy["Time"] / 1000 > after:
            check(copy["Node"] != group["Node"], f"the standby is on its source: {group}")
            return Standby(group["Volumes"], group["Node"], copy["Node"], copy["Time"] / 1000)
    raise Failure(f"{volume} has no standby from after {after}: {body}")


def wait_for_round(cluster: PoweredCluster, volume: str, after: float) -> Standby:
    eventually(lambda: standby_of(cluster, volume, after))
    return standby_of(cluster, volume, after)


@dataclass
class Write:
    record: str
    sent: float
    acknowledged: float


class Writer:
    """A client that keeps writing records, and remembers those that were acknowledged."""

    def __init__(self, project: Project, interval: float) -> None:
        self.project, self.interval = project, interval
        self.writes: list[Write] = []

    @contextmanager
    def running(self, host: str) -> Iterator[None]:
        stop = Event()

        def write() -> None:
            while not stop.wait(self.interval):
                record, sent = f"record-{uuid.uuid4().hex}", time.time()
                with suppress(Failure, OSError, HTTPException):
                    self.project.write(host, record)
                    self.writes.append(Write(record, sent, time.time()))

        with ThreadPoolExecutor() as pool:
            thread = pool.submit(write)
            try:
                yield
            finally:
                stop.set()
                thread.result()

    def wait_for_write(self, after: float) -> float:
        """When the first write that was sent after this time was acknowledged."""
        message = f"{self.project.name} acknowledges no write"
        eventually(lambda: check(self.writes and self.writes[-1].sent > after, message))
        return next(write.acknowledged for write in self.writes if write.sent > after)

    def verify(self, records: Iterable[str], copied: float, lost: float) -> int:
        """Only writes between `copied` and `lost` may be missing. Forgets these, and returns their number."""
        present = set(records)
        missing = [write for write in self.writes if write.record not in present]
        wrong = [write for write in missing if write.acknowledged < copied or write.sent > lost]
        check(not wrong, f"{self.project.name} lost {len(wrong)} rows outside {copied} to {lost}: {wrong[:5]}")
        self.writes = [write for write in self.writes if write.record in present]
        return len(missing)


@contextmanager
def test_cluster(binary: str, hosts: int, *daemon_options: str) -> Iterator[PoweredCluster]:
    """A cluster of managers whose logs are kept if the block fails."""
    if len(socket.if_nameindex()) > 1 or not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh, which hides the machine's network and its Docker socket")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    work = Path(tempfile.mkdtemp(prefix="failover-", dir="/var/tmp")).resolve()
    work.chmod(0o755)
    with ExitStack() as cleanup:
        cluster = PoweredCluster(Path(binary).resolve(), work, cleanup, hosts, *daemon_options)
        try:
            yield cluster
        except Exception:
            print(f"FAIL; logs are in {work}", flush=True)
            commands = ["status", "volume standbys", "volume ls --cluster"]
            for file in work.glob("*/compose.yaml"):
                commands += [f"stack {command} {file.parent.name}" for command in ("ps --no-trunc", "logs --tail=50")]
            for command in commands:
                try:
                    cluster.swarm(*command.split())
                except Failure as failure:
                    print(failure)
            raise
    shutil.rmtree(work)
