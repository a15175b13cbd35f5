"""Times the commands that people type all day, under `swarm compose` and Docker Compose.

Run it with `make bench-daily`; docs/internals/benchmarks.md has the method.
"""

import argparse
import itertools
import os
import statistics
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from daily_setup import Cluster, Docker, Machine
from proxy import print_row, run, wait_until

REQUEST_INTERVAL_SECONDS = 0.01
ROUND_TRIP_MS = 50
# A release is watched for 5 s, and only then are the replaced containers' files removed.
SETTLE_SECONDS = 6
MOUNTED_FILES = 2000
IMAGE_MEGABYTES = (20, 1000)
# With its directory, the larger number is the limit of one mount.
FILE_COUNTS = (200, 19_999)
# The mode of each mount, and the command of its container.
MOUNTS = {
    "Read-only": ("ro", "sleep 9999"),
    "Writable": ("rw", "sleep 9999"),
    "Writable, with a container's file": ("rw", "sh -c 'date > /static/log; exec sleep 9999'"),
}
UP = ("up", "--detach", "--wait")
LIVE = "Save a file, until the first new response"
DEPLOY = "`swarm deploy`, one line changed, with its watch"

# With `init`, the programs exit on SIGTERM, so neither side waits for a grace period.
COMPOSE_FILE = """x-common: &common {image: "busybox:bench", init: true, pull_policy: never}
services:
  db:
    <<: *common
    command: sh -c 'touch /tmp/up; exec sleep 9999'
    volumes: [data:/data]
    healthcheck: {test: test -e /tmp/up, interval: 1s}
  cache: {<<: *common, command: sleep 9999}
  worker: {<<: *common, command: sleep 9999, environment: [MODE], depends_on: [cache]}
  web:
    build: web
    init: true
    command: sh -c 'echo started; exec httpd -f -p 80 -h /www'
    volumes: ["./static:/static:ro"]
    x-routes: [{host: app.test, port: 80, tls: "off"}]
    depends_on: {db: {condition: service_healthy}}
volumes: {data: }
"""
# Docker has no routes.
DOCKER_PORTS = 'services: {web: {ports: ["8080:80"]}}'


@dataclass(frozen=True)
class Setting:
    title: str
    hosts: int
    image_megabytes: tuple[int, ...] = IMAGE_MEGABYTES
    has_containerd_store: bool = False
    is_remote: bool = False


SETTINGS = {
    "one": Setting("One host", 1),
    "three": Setting("Three hosts", 3),
    "containerd": Setting("One host, built in the containerd store", 1, has_containerd_store=True),
    "ssh": Setting(f"Three hosts over SSH with a round trip of {ROUND_TRIP_MS} ms", 3, (20,), is_remote=True),
}


@dataclass
class Side:
    """One system with one project, and what has been measured of it."""

    project: Path
    program: tuple[str | Path, ...]
    address: str
    port: int
    files: tuple[str, ...] = ()
    delay_ms: int = ROUND_TRIP_MS
    seconds: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    requests: int = 0
    failures: int = 0

    def compose(self, *words: str) -> str:
        os.environ["ROUND_TRIP_MS"] = str(self.delay_ms)
        return run(*self.program, "compose", *self.files, *words)

    def step(self, name: str, *words: str) -> str:
        start = time.monotonic()
        output = self.compose(*words)
        self.seconds[name].append(time.monotonic() - start)
        return output

    def page(self) -> str | None:
        """None if the request fails."""
        connection = HTTPConnection(self.address, self.port, timeout=5)
        try:
            connection.request("GET", "/", headers={"Host": "app.test"})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        except (OSError, HTTPException):
            return None
        finally:
            connection.close()


@contextmanager
def edit_under_requests(side: Side, text: str) -> Iterator[None]:
    """Saves a file for the body to deploy, and notes when its content is first served."""
    pages: list[tuple[float, str | None]] = []
    done = threading.Event()

    def request() -> None:
        while not done.wait(REQUEST_INTERVAL_SECONDS):
            page = side.page()
            pages.append((time.monotonic(), page))

    wait_until("the site responds", lambda: side.page() is not None)
    client = threading.Thread(target=request, daemon=True)
    client.start()
    saved = time.monotonic()
    Path("web/index.html").write_text(text)
    yield
    wait_until("the change is live", lambda: bool(pages) and pages[-1][1] == text)
    done.set()
    client.join()
    side.seconds[LIVE].append(next(at for at, page in pages if page == text) - saved)
    side.requests += len(pages)
    side.failures += sum(page is None for _, page in pages)


def one_round(side: Side, label: str, has_deploy: bool) -> None:
    os.chdir(side.project)
    os.environ["MODE"] = "a"
    Path("web/index.html").write_text(label)
    side.step("`up`, from nothing", *UP, "--build")
    side.step("`up`, nothing changed", *UP)
    os.environ["MODE"] = "b"
    side.step("`up`, one variable changed", *UP)
    with edit_under_requests(side, f"{label}, edited"):
        side.step("`up`, one line of source changed", *UP, "--build")
    side.step("`ps`", "ps")
    side.step("`logs`", "logs", "--tail", "10", "web")
    if "edited" not in side.step("`exec`", "exec", "-T", "web", "cat", "/www/index.html"):
        sys.exit("the edit is not in the container")
    side.step("`run`", "run", "--rm", "-T", "worker", "true")
    side.step("`restart`", "restart", "worker")
    if has_deploy:
        Path("web/index.html").write_text(f"{label}, deployed")
        start = time.monotonic()
        run(*side.program, "deploy")
        side.seconds[DEPLOY].append(time.monotonic() - start)
    for command in ("stop", "start", "down"):
        side.step(f"`{command}`", command)
    Path("web/index.html").write_text(f"{label}, built")
    side.step("`build`, one line of source changed", "build")


def write_files(directory: Path, count: int) -> None:
    directory.mkdir(parents=True)
    for number in range(count):
        (directory / str(number)).write_text(str(number))


def spread(samples: list[float]) -> str:
    return f"{statistics.median(samples):.3f} s ({min(samples):.3f} to {max(samples):.3f})"


def write_project(directory: Path, base_image: str) -> None:
    write_files(directory / "static", MOUNTED_FILES)
    (directory / "web").mkdir()
    (directory / "web/Dockerfile").write_text(f"FROM {base_image}\nCOPY index.html /www/\n")
    (directory / "compose.yaml").write_text(COMPOSE_FILE)
    (directory / "ports.yaml").write_text(DOCKER_PORTS)


def report(title: str, ours: Side, theirs: Side, undelayed: Side | None = None) -> None:
    print(f"\n{title}\n")
    titles = ["Step", "swarm", "Docker Compose", "Ratio", *(["swarm's round trips"] if undelayed else [])]
    print_row(titles)
    print("|---" * len(titles) + "|")
    for name, samples in ours.seconds.items():
        median = statistics.median(samples)
        peer = theirs.seconds.get(name)
        cells = [name, spread(samples)]
        cells += [spread(peer), f"{statistics.median(peer) / median:.2f}"] if peer else ["", ""]
        if undelayed:
            cells.append(f"{(median - statistics.median(undelayed.seconds[name])) * 1000 / ROUND_TRIP_MS:.0f}")
        print_row(cells)
    print_row(["Failed requests", *(f"{side.failures} of {side.requests}" for side in (ours, theirs)), ""])


def compare(setting: Setting, machine: Machine, rounds: int, cleanup: ExitStack) -> None:
    docker = Docker(machine, setting.has_containerd_store, cleanup)
    cluster = Cluster(machine, "daily", setting.hosts, cleanup)
    remote = machine.ssh_address(cluster, docker) if setting.is_remote else None
    swarm = (machine.binary, "-H", remote or cluster.socket)
    compose = ("docker", "-H", remote or docker.socket)
    sides_by_size: dict[int, list[Side]] = {}
    for megabytes in setting.image_megabytes:
        project = machine.work / f"app{megabytes}"
        write_project(project, docker.import_base(megabytes))
        sides_by_size[megabytes] = [
            Side(project, swarm, cluster.address, 80),
            Side(project, compose, "127.0.0.1", 8080, ("-fcompose.yaml", "-fports.yaml")),
            *([Side(project, swarm, cluster.address, 80, delay_ms=0)] if remote else []),
        ]
    # The sizes take turns too, because the machine's speed drifts.
    sides = [side for group in sides_by_size.values() for side in group]
    for number, side in enumerate(sides):
        os.chdir(side.project)
        # Docker has the base image from the start, and the cluster gets it here.
        Path("web/index.html").write_text(f"first, side {number}")
        side.step("The first `up` of all", *UP, "--build")
        side.compose("down")
    os.sync()
    for turn in range(rounds):
        for number, side in list(enumerate(sides))[:: 1 if turn % 2 == 0 else -1]:
            one_round(side, f"round {turn}, side {number}", has_deploy=side.program == swarm)
    for megabytes, group in sides_by_size.items():
        report(f"{setting.title}, an image of {megabytes:,} MB", *group)
    if setting.image_megabytes == IMAGE_MEGABYTES:
        small, large = (statistics.median(ours.seconds[LIVE]) for ours, *_ in sides_by_size.values())
        print(f"\nWith the large image, a saved file takes {large / small:.2f} times as long to go live.")


@dataclass
class Mounted:
    """A project that mounts a directory. It has a cluster to itself, so that it is not charged for the others."""

    binary: Path
    project: Path
    cluster: Cluster
    deploy_seconds: list[float] = field(default_factory=list)
    idle_seconds: list[float] = field(default_factory=list)

    def compose(self, *words: str) -> str:
        return run(self.binary, "-H", self.cluster.socket, "compose", "--file", self.project / "compose.yaml", *words)

    def change_two_files(self, turn: int) -> None:
        for name in (turn, 100 + turn):
            (self.project / "static" / str(name)).write_text("edited")
        before = self.cluster.cpu_seconds()
        self.compose(*UP)
        time.sleep(SETTLE_SECONDS)
        self.deploy_seconds.append(self.cluster.cpu_seconds() - before)
        if self.compose("exec", "-T", "web", "cat", f"/static/{turn}") != "edited":
            sys.exit("the edit is not in the container")


def measure_files(machine: Machine, rounds: int, cleanup: ExitStack) -> None:
    cases: dict[tuple[str, int], Mounted] = {}
    for (title, (mode, command)), count in itertools.product(MOUNTS.items(), FILE_COUNTS):
        name = f"files{len(cases)}"
        case = cases[title, count] = Mounted(machine.binary, machine.work / name, Cluster(machine, name, 1, cleanup))
        write_files(case.project / "static", count)
        service = f'image: "busybox:bench", init: true, command: "{command}", volumes: ["./static:/static:{mode}"]'
        (case.project / "compose.yaml").write_text(f"services: {{web: {{{service}, pull_policy: never}}}}")
        case.compose(*UP)
    time.sleep(SETTLE_SECONDS)
    for turn in range(rounds):
        for case in cases.values():
            case.change_two_files(turn)
        before = [case.cluster.cpu_seconds() for case in cases.values()]
        time.sleep(SETTLE_SECONDS)
        for case, seconds in zip(cases.values(), before, strict=True):
            case.idle_seconds.append(case.cluster.cpu_seconds() - seconds)
    print("\nThe daemon's CPU time for two changed files, and for as long without a change\n")
    print_row(
        ["Mount", *(f"Among {count:,}" for count in FILE_COUNTS), "Ratio", *(f"Idle, {n:,}" for n in FILE_COUNTS)]
    )
    print("|---" * 6 + "|")
    for title in MOUNTS:
        few, many = (cases[title, count] for count in FILE_COUNTS)
        ratio = statistics.median(many.deploy_seconds) / statistics.median(few.deploy_seconds)
        deploys = [spread(case.deploy_seconds) for case in (few, many)]
        print_row([title, *deploys, f"{ratio:.2f}", *(spread(case.idle_seconds) for case in (few, many))])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only", nargs="+", choices=[*SETTINGS, "files"], default=[*SETTINGS, "files"])
    arguments = parser.parse_args()
    if not Path("/run/hosts").exists():
        sys.exit("run this with scripts/isolate.sh, because it mounts over /etc/passwd")
    binary = arguments.binary.resolve()
    for name in arguments.only:
        with tempfile.TemporaryDirectory(prefix="daily", dir="/var/tmp") as directory, ExitStack() as cleanup:
            machine = Machine(binary, Path(directory).resolve())
            if name == "files":
                measure_files(machine, arguments.rounds, cleanup)
            else:
                compare(SETTINGS[name], machine, arguments.rounds, cleanup)
            os.chdir("/")


if __name__ == "__main__":
    main()
