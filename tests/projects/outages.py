"""Takes a project with PostgreSQL, Redis and uploads through planned work and lost hosts, under numbered writes.

usage: scripts/isolate.sh python3 -B tests/projects/outages.py SWARM_BINARY [STEP]...
Run it as root, after tests/projects/setup.sh.
"""

import itertools
import os
import re
import signal
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Event, Thread

from harness.deployment import Deployment, eventually
from harness.power import PoweredCluster
from harness.process import Failure, check, check_equal, run, wait_for
from harness.project import Project
from harness.standby import Write, standby_of, test_cluster, wait_for_round

# As in the project's compose file.
FAILOVER_SECONDS = 30
READY_PATH = "/.swarm-ready"
# A new problem is announced within this time.
ALERT_SECONDS = 20


class Shop(Project):
    """A record counts if it is in PostgreSQL, in Redis and among the uploads."""

    name = "shop"
    port = 80
    images = ("postgres", "redis", "django")
    servers = ("worker", "web", "redis", "db")
    volumes = ("db", "redis", "uploads")
    ready_path = "/"

    def write(self, host: str, record: str) -> None:
        self.request(host, "POST", f"/{record}")

    def read(self, host: str) -> list[str]:
        return list(self.request_json(host, "GET", "/"))


class Clients:
    """Send numbered writes to the hosts whose readiness path passes, as through a load balancer that never retries."""

    def __init__(self, hosts: list[str]) -> None:
        self.hosts = hosts
        self.numbers = itertools.count()
        self.writes: list[Write] = []
        self.errors: list[str] = []

    def write(self, number: int) -> None:
        probe = Shop()
        probe.timeout = 0.5
        first = number % len(self.hosts)
        for host in self.hosts[first:] + self.hosts[:first]:
            try:
                probe.request(host, "GET", READY_PATH)
            except (Failure, OSError, HTTPException):
                continue
            sent = time.time()
            try:
                Shop().write(host, f"record-{number}")
                self.writes.append(Write(f"record-{number}", sent, time.time()))
            except (Failure, OSError, HTTPException) as error:
                self.errors.append(f"{datetime.fromtimestamp(sent).astimezone():%T.%f} at {host}: {error}")
            return
        self.errors.append("no host is ready")

    @contextmanager
    def running(self) -> Iterator[None]:
        stop = Event()
        self.errors.clear()
        with ThreadPoolExecutor(max_workers=200) as pool:

            def send() -> None:
                while not stop.wait(0.5):
                    pool.submit(self.write, next(self.numbers))

            pool.submit(send)
            try:
                self.wait_for_write(time.time())
                yield
                self.wait_for_write(time.time())
            finally:
                stop.set()

    def wait_for_write(self, after: float) -> float:
        """When the first write that was sent after this time was acknowledged."""
        acknowledged = wait_for("a write", lambda: [w.acknowledged for w in self.writes if w.sent > after], 120)
        return min(acknowledged)


class Alerts(HTTPServer):
    """A webhook that keeps the bodies of its requests."""

    def __init__(self) -> None:
        bodies: list[str] = []

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                bodies.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
                self.send_response_only(204)
                self.end_headers()

        super().__init__(("", 0), Handler)
        self.bodies = bodies
        Thread(target=self.serve_forever, daemon=True).start()


def find_upload(cluster: PoweredCluster) -> int | None:
    for pid in (pid for machine in cluster.machines.values() for pid in machine.processes()):
        with suppress(OSError):
            program, *arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            if program.endswith("restic") and "backup" in arguments:
                return pid
    return None


class Site:
    def __init__(self, cluster: PoweredCluster, reboots: Path) -> None:
        self.cluster = cluster
        self.reboots = reboots
        self.volumes = [f"shop_{name}" for name in Shop.volumes]
        cluster.swarm("update", "--proxy-ready-path", READY_PATH)
        self.deployment = Deployment(cluster, Shop())
        self.deployment.install()
        self.clients = Clients(cluster.addresses)
        self.alerts = Alerts()
        own_address = run("ip", "-o", "route", "get", cluster.addresses[0]).stdout.split(" src ")[1].split()[0]
        self.wait_for_standbys()
        cluster.swarm("notify", "add", "ops", f"http://{own_address}:{self.alerts.server_port}/")

    def wait_for_standbys(self) -> None:
        now = time.time()
        for volume in self.volumes:
            wait_for_round(self.cluster, volume, now)

    def homes(self) -> set[str]:
        return {standby_of(self.cluster, volume).source for volume in self.volumes}

    def take_missing(self) -> list[Write]:
        present = set(Shop().read(self.cluster.addresses[0]))
        missing = [write for write in self.clients.writes if write.record not in present]
        self.clients.writes = [write for write in self.clients.writes if write.record in present]
        return missing

    @contextmanager
    def planned(self, what: str) -> Iterator[None]:
        """The block must lose no row, fail no request and send no alert."""
        self.wait_for_standbys()
        self.alerts.bodies.clear()
        began = time.time()
        with self.clients.running():
            yield
            took = time.time() - began
        time.sleep(ALERT_SECONDS)
        check_equal(f"rows lost by {what}", self.take_missing(), [])
        check_equal(f"requests failed by {what}", self.clients.errors, [])
        check_equal(f"alerts about {what}", self.alerts.bodies, [])
        waits = [write.acknowledged - write.sent for write in self.clients.writes if write.sent > began]
        print(f"ok   {what} took {took:.0f} s; the slowest of {len(waits)} requests took {max(waits):.1f} s")

    def move(self) -> None:
        for what in ("a move of the stack to its database's standby", "a move of the stack back"):
            target = standby_of(self.cluster, "shop_db").target
            with self.planned(what):
                self.cluster.swarm("stack", "move", "shop", target)
            check_equal("the nodes with the data", self.homes(), {target})

    def drain(self) -> None:
        home = standby_of(self.cluster, "shop_db").source
        with self.planned("a drain"):
            self.cluster.swarm("node", "update", "--availability=drain", home)
        check(home not in self.homes(), f"{home} still has data")
        self.cluster.swarm("node", "update", "--availability=active", home)

    def maintain(self) -> None:
        cluster = self.cluster
        with self.planned("maintenance of all hosts"):
            cluster.swarm("node", "maintain", "--all", "--detach")
            for _ in cluster.machines:
                request = wait_for("a host to reboot", lambda: next(self.reboots.iterdir(), None), 120)
                cluster.shut_down(request.name)
                request.unlink()
                # The hosts share a kernel, whose boot ID tells a daemon that its command has ended with a reboot.
                boot_id = Path(f"/run/boot-{request.name}")
                boot_id.write_text(str(uuid.uuid4()))
                run("mount", "--bind", boot_id, "/proc/sys/kernel/random/boot_id")
                cluster.power_on(request.name)
            eventually(lambda: check("completed" in cluster.swarm("node", "maintain", "--status"), "it goes on"))

    def shutdown(self) -> None:
        self.wait_for_standbys()
        home = standby_of(self.cluster, "shop_db").source
        with self.clients.running():
            time.sleep(3)
            self.cluster.shut_down(home)
        check_equal("rows lost by a shutdown", self.take_missing(), [])
        print(f"ok   a shutdown lost no row; {len(self.clients.errors)} requests failed", flush=True)
        self.cluster.power_on(home)
        self.cluster.wait_until_state(home, "ready")

    def link(self) -> None:
        """The data's host loses its link to the leader, and no other."""
        cluster = self.cluster
        (leader,) = (node["Hostname"] for node in cluster.rows("node", "ls") if node["ManagerStatus"] == "Leader")
        home = next(node for node in cluster.machines if node != leader)
        cluster.swarm("stack", "move", "shop", home)
        self.wait_for_standbys()
        with self.clients.running():
            before = self.deployment.containers()
            network = f"--net={cluster.machines[home].network}"
            run("nsenter", network, "ip", "route", "add", "blackhole", cluster.host(leader)["Address"])
            time.sleep(FAILOVER_SECONDS + 10)
            run("nsenter", network, "ip", "route", "del", "blackhole", cluster.host(leader)["Address"])
        check_equal("the containers after the loss of a link", self.deployment.containers(), before)
        print(f"ok   a lost link restarted nothing; {len(self.clients.errors)} requests failed")

    def backup(self) -> None:
        """Rounds go on while a backup's upload stands still."""
        cluster = self.cluster
        target = cluster.work / "target"
        target.mkdir()
        cluster.load_restic()
        os.environ["SWARM_BACKUP_PASSPHRASE"] = uuid.uuid4().hex
        cluster.swarm("backup", "target", "create", "--restic-image=restic:test", "offsite", target)
        with ThreadPoolExecutor() as pool:
            backup = pool.submit(cluster.swarm, "backup", "run", "offsite")
            upload = wait_for("restic to upload", lambda: find_upload(cluster))
            os.kill(upload, signal.SIGSTOP)
            try:
                for _round in range(2):
                    self.wait_for_standbys()
            finally:
                os.kill(upload, signal.SIGCONT)
            backup.result()
        print("ok   rounds went on during an upload")

    def fail_over(self, node: str, what: str, fault: Callable[[], object], limit: int) -> None:
        self.cluster.swarm("stack", "move", "shop", node)
        self.wait_for_standbys()
        self.alerts.bodies.clear()
        with self.clients.running():
            time.sleep(5)
            began = time.time()
            fault()
            back = self.clients.wait_for_write(time.time()) - began
        check(back <= limit, f"the site responds {back:.0f} s after {what} of {node}, and the limit is {limit} s")
        start, end = self.reported_interval(node, began)
        missing = self.take_missing()
        outside = [write for write in missing if write.acknowledged < start or write.sent > end]
        check_equal("lost writes outside the reported interval", outside, [])
        print(f"ok   {what} of {node}: back after {back:.0f} s, {len(missing)} rows in {end - start:.0f} s given up")

    def disk(self) -> None:
        node = list(self.cluster.machines)[-1]
        # A node tests its disk every 20 s.
        self.fail_over(node, "a failed disk", self.cluster.machines[node].stop_disk, FAILOVER_SECONDS + 40)
        self.cluster.cut_off(node)
        self.cluster.machines[node].clear()
        self.cluster.wait_until_state(node, "down")
        self.cluster.replace(node)

    def lose(self) -> None:
        for node in self.cluster.machines:
            self.fail_over(node, "the loss", partial(self.cluster.power_off, node), FAILOVER_SECONDS + 20)
            self.cluster.replace(node)

    def reported_interval(self, node: str, lost: float) -> tuple[float, float]:
        pattern = re.compile(rf"{node} was lost, so its standby was promoted; the writes from (\S+) to (\S+) were")

        def find() -> tuple[float, float] | None:
            for texts in pattern.findall("".join(self.alerts.bodies)):
                start, end = (datetime.fromisoformat(text).timestamp() for text in texts)
                # The end of an earlier promotion's problem is announced with its text.
                if start > lost - FAILOVER_SECONDS:
                    return start, end
            return None

        return wait_for("an alert about the promotion", find)


STEPS: dict[str, Callable[[Site], None]] = {
    "drain": Site.drain,
    "move": Site.move,
    "maintain": Site.maintain,
    "shutdown": Site.shutdown,
    "link": Site.link,
    "lose": Site.lose,
    "disk": Site.disk,
    "backup": Site.backup,
}


def main() -> None:
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= STEPS.keys():
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as reboots:
        command = f"--maintenance-command=touch {reboots}/$(hostname); sleep 600"
        with test_cluster(sys.argv[1], 3, command) as cluster:
            site = Site(cluster, Path(reboots))
            for step in sys.argv[2:] or STEPS:
                STEPS[step](site)


if __name__ == "__main__":
    main()
