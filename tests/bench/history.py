"""Measures the history of 100 services and 100 routes: its size, the cost of recording it, and a month's chart.

Run it with `make bench-history`; docs/internals/benchmarks.md has the method.
"""

import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from proxy import CONNECTIONS, HOSTS, SECONDS, Load, print_row, run, start_host, start_swarm, wait_until

ROUNDS = 5
SERVICES = 100
# The history is recorded and collected once a minute.
ROUND_SECONDS = 60
CHART = Path(__file__).resolve().parents[2] / "src/ui/bench/chart.ts"
# For wrk with one connection: ten requests a second, to each route in turn.
EACH_ROUTE = f"""
sent = 0
function delay() return 100 end
function request()
    sent = sent + 1
    return wrk.format("GET", "/", {{Host = "app" .. sent % {SERVICES} .. ".test"}})
end
"""


class Side:
    """A single-node cluster with the stack `bench`."""

    def __init__(self, name: str, binary: Path, cleanup: ExitStack) -> None:
        self.name = name
        self.host = host = start_host(binary, name, cleanup)
        self.proxy = start_swarm(host, HOSTS, 80)
        services = {
            f"app{index}": {
                "image": "bench-nginx:1",
                "stop_grace_period": "0s",
                "volumes": [f"data{index}:/data"],
                "x-routes": [{"host": f"app{index}.test", "port": 80, "tls": "off"}],
            }
            for index in range(SERVICES)
        }
        volumes = dict.fromkeys(f"data{index}" for index in range(SERVICES))
        (host.work / "stack.yml").write_text(json.dumps({"services": services, "volumes": volumes}))
        (host.work / "each.lua").write_text(EACH_ROUTE)
        host.swarm("stack", "deploy", "--detach", "--resolve-image=never", "-c", host.work / "stack.yml", "bench")
        self.wait_until_it_serves()

    def wait_until_it_serves(self) -> None:
        for index in range(SERVICES):
            header = f"Host: app{index}.test"
            wait_until(f"{header} works", partial(self.host.answers, self.proxy.url("http"), "--header", header))

    def fill(self, generator: Path) -> float:
        """Gives the node 30 days of history, and returns their megabytes on disk."""
        pattern = "data/**/history/hours-*"
        wait_until("the node has an archive", lambda: any(self.host.work.glob(pattern)))
        archive = next(self.host.work.glob(pattern))
        run(self.host.binary, "dev", "kill", "--name", self.name, "1")
        run(generator, archive)
        run(self.host.binary, "dev", "start", "--name", self.name, "1")
        self.wait_until_it_serves()
        return sum(file.stat().st_blocks * 512 for file in archive.iterdir()) / 1e6

    def cpu_seconds(self) -> float:
        """Of the daemon and the proxy."""
        state = json.loads(Path(f"/run/swarm-dev/{self.name}/state.json").read_text())
        pids = [state["hosts"][0]["daemon"]["pid"], self.proxy.pid]
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)  # As from clock_getcpuclockid(3).

    def rate(self) -> float:
        load = Load.parse(run(*self.host.wrk(self.proxy.url("http"), CONNECTIONS, SECONDS)))
        if load.failures:
            sys.exit(f"{self.name} did not answer all requests")
        return load.rate


def cpu_percents(sides: list[Side]) -> list[float]:
    before = [side.cpu_seconds() for side in sides]
    commands = [
        [*side.host.wrk(side.proxy.url("http"), 1, ROUND_SECONDS), "--script", str(side.host.work / "each.lua")]
        for side in sides
    ]
    for client in [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for command in commands]:
        if Load.parse(client.communicate()[0]).failures:
            sys.exit("a route did not answer")
    return [(side.cpu_seconds() - start) * 100 / ROUND_SECONDS for side, start in zip(sides, before, strict=True)]


def rates(sides: list[Side], turn: int) -> list[float]:
    """The order alternates, so that neither side always follows the other."""
    by_name = {side.name: side.rate() for side in (sides if turn % 2 else sides[::-1])}
    return [by_name[side.name] for side in sides]


def milliseconds(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return (time.monotonic() - start) * 1000


def spread(values: list[float], form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit("usage: history.py SWARM_BINARY GENERATOR EARLIER_BINARY")
    binary, generator, earlier = map(Path, sys.argv[1:])
    with ExitStack() as cleanup:
        ours = Side("historybench", binary, cleanup)
        rows = [["30 days on disk, MB", f"{ours.fill(generator):.1f}"]]
        with ExitStack() as comparison:
            sides = [ours, Side("historybase", earlier, comparison)]
            cpu_percents(sides)  # The work of the start ends.
            cpu = [cpu_percents(sides) for _ in range(ROUNDS)]
            served = [rates(sides, turn) for turn in range(ROUNDS)]
        rows.append(["CPU without a history, % of a core", spread([old for _, old in cpu], ".2f")])
        rows.append(["CPU that the history adds, % of a core", spread([new - old for new, old in cpu], ".2f")])
        rows.append(["Requests a second without a history", spread([old for _, old in served], ",.0f")])
        rows.append(["Share of that rate with a history", spread([new / old for new, old in served], ".3f")])
        for since in ("47h", "720h"):
            report = partial(ours.host.swarm, "stack", "report", "--since", since, "bench")
            times = [milliseconds(report) for _ in range(ROUNDS)]
            rows.append([f"`swarm stack report --since {since}`, ms", spread(times, ".0f")])
            charts = json.loads(run("node", CHART, ours.host.binary, f"unix://{ours.host.socket}", since))
            rows.append([f"Charts of {since} in Chromium, ms", spread(charts, ".0f")])
    print_row(["Measurement", "Result"])
    print("|---|---|")
    for row in rows:
        print_row(row)


if __name__ == "__main__":
    main()
