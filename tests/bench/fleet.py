"""Runs 30 real daemons with 600 containers through a deploy, a rolling update under requests, and a lost node.

Run it with `make test-fleet`.
"""

import json
import shutil
import sys
import tarfile
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from proxy import print_row, run, wait_until

NAME = "fleet"
HOSTS = 30
# Each application is an overlay network with a published `web` service and a `store` that it reads from.
APPLICATIONS = 10
REPLICAS = 30
FIRST_PORT = 8000
CLIENTS = 4
PAUSE_SECONDS = 0.05

# The response passes from any host to a `web` task, and from there through a name and a virtual IP to a `store` task.
FETCH = '#!/busybox sh\necho; echo "$VERSION $(/busybox timeout 10 /busybox wget -q -O - http://store/ 2>&1)"\n'


@dataclass(frozen=True)
class Host:
    index: int
    address: str
    socket: str


class Fleet:
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.binary, self.work = binary, work
        cleanup.callback(self.dev, "down")
        self.dev("up", "--nodes", str(HOSTS), "--managers", "3", "--data-root", str(work / "data"))
        listed = map(json.loads, self.dev("ls", "--format", "json").splitlines())
        self.hosts = [Host(host["Index"], host["Address"], host["Socket"]) for host in listed]

    def dev(self, verb: str, *arguments: str) -> str:
        return run(self.binary, "dev", verb, "--name", NAME, *arguments)

    def swarm(self, *arguments: str | Path) -> str:
        return run(self.binary, "-H", f"unix://{self.hosts[0].socket}", *arguments)

    def import_image(self) -> None:
        root = self.work / "image"
        (root / "www/cgi-bin").mkdir(parents=True)
        shutil.copy(shutil.which("busybox") or "/bin/busybox", root / "busybox")
        (root / "www/index.html").write_text("stored")
        (root / "www/cgi-bin/fetch").write_text(FETCH)
        (root / "www/cgi-bin/fetch").chmod(0o755)
        with tarfile.open(self.work / "image.tar", "w") as archive:
            archive.add(root, ".")
        command = 'CMD ["/busybox", "httpd", "-f", "-h", "/www"]'
        self.swarm("image", "import", "--cluster", "--change", command, self.work / "image.tar", "fleet:1")

    def deploy(self, version: int) -> None:
        services: dict[str, object] = {}
        for number in range(APPLICATIONS):
            update = {"parallelism": 3, "order": "start-first", "monitor": "1s"}
            # Otherwise a task gets traffic before its server listens.
            readiness = {"test": "tcp://:80", "timeout": "10s"}
            deploy = {"replicas": REPLICAS, "update_config": update, "x-readiness": readiness}
            shared = {"image": "fleet:1", "init": True, "environment": {"VERSION": version}, "deploy": deploy}
            network = f"app{number}"
            services[f"web{number}"] = shared | {"networks": [network], "ports": [f"{FIRST_PORT + number}:80"]}
            services[f"store{number}"] = shared | {"networks": {network: {"aliases": ["store"]}}}
        networks = dict.fromkeys(f"app{number}" for number in range(APPLICATIONS))
        (self.work / "stack.json").write_text(json.dumps({"services": services, "networks": networks}))
        self.swarm("stack", "deploy", "--detach=false", "--timeout", "20m", "-c", self.work / "stack.json", NAME)

    def running(self) -> Counter[str]:
        """The number of running tasks that are wanted, by host name."""
        options = ("--filter", "desired-state=running", "--format", "{{.Node}} {{.CurrentState}}")
        rows = map(str.split, self.swarm("stack", "ps", *options, NAME).splitlines())
        return Counter(row[0] for row in rows if row[1] == "Running")


def fetch(host: Host, application: int) -> str:
    connection = HTTPConnection(host.address, FIRST_PORT + application, timeout=20)
    try:
        connection.request("GET", "/cgi-bin/fetch")
        return connection.getresponse().read().decode().strip()
    except (OSError, HTTPException) as error:
        return repr(error)
    finally:
        connection.close()


def require_everywhere(hosts: list[Host], expected: str) -> None:
    answers = Counter(fetch(host, application) for host in hosts for application in range(APPLICATIONS))
    if set(answers) != {expected}:
        sys.exit(f"expected {expected!r} from every application on every host, got {dict(answers)}")


@contextmanager
def requests(hosts: list[Host]) -> Iterator[list[str]]:
    """Collects responses from all hosts and applications in turn."""
    answers: list[str] = []
    done = threading.Event()

    def client(number: int) -> None:
        while not done.wait(PAUSE_SECONDS):
            answers.append(fetch(hosts[number // APPLICATIONS % len(hosts)], number % APPLICATIONS))
            number += 1

    threads = [threading.Thread(target=client, args=(number * 75,)) for number in range(CLIENTS)]
    for thread in threads:
        thread.start()
    try:
        yield answers
    finally:
        done.set()
        for thread in threads:
            thread.join()


@contextmanager
def timed(what: str) -> Iterator[None]:
    start = time.monotonic()
    yield
    print_row([what, f"{time.monotonic() - start:.1f} s"])


def report_failures(answers: list[str]) -> Counter[str]:
    failures = Counter(answer for answer in answers if answer not in ("1 stored", "2 stored"))
    print_row(["Failed requests meanwhile", f"{failures.total()} of {len(answers):,}"])
    return failures


def lose_a_worker(fleet: Fleet) -> None:
    workers = fleet.swarm("node", "ls", "--filter", "role=worker", "--format", "{{.Hostname}}").split()
    lost = next(host for host in reversed(fleet.hosts) if f"{NAME}-{host.index}" in workers)
    name, others = f"{NAME}-{lost.index}", [host for host in fleet.hosts if host != lost]
    before = fleet.running()

    def is_replaced() -> bool:
        now = fleet.running()
        return name not in now and now.total() == before.total()

    with requests(others) as answers, timed(f"A host is cut off, until its {before[name]} tasks run elsewhere"):
        fleet.dev("partition", str(lost.index))
        wait_until("its tasks run elsewhere", is_replaced)
    report_failures(answers)
    require_everywhere(others, "2 stored")
    down = [
        row for row in fleet.swarm("node", "ls", "--format", "{{.Hostname}} {{.Status}}").splitlines() if "Down" in row
    ]
    if down != [f"{name} Down"]:
        sys.exit(f"only {name} was cut off, but these are down: {down}")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: fleet.py SWARM_BINARY")
    print_row(["Measurement", "Result"])
    print("|---|---|")
    with tempfile.TemporaryDirectory(prefix=NAME, dir="/var/tmp") as directory, ExitStack() as cleanup:
        work = Path(directory).resolve()
        work.chmod(0o755)
        with timed(f"Start and join {HOSTS} daemons"):
            fleet = Fleet(Path(sys.argv[1]).resolve(), work, cleanup)
        fleet.import_image()
        with timed(f"Deploy {2 * APPLICATIONS * REPLICAS} containers"):
            fleet.deploy(1)
        require_everywhere(fleet.hosts, "1 stored")
        with requests(fleet.hosts) as answers, timed("Rolling update of all"):
            fleet.deploy(2)
        failures = report_failures(answers)
        require_everywhere(fleet.hosts, "2 stored")
        lose_a_worker(fleet)
        if failures:
            sys.exit(f"requests failed during the update: {dict(failures)}")


if __name__ == "__main__":
    main()
