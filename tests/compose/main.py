"""Runs small projects under Docker Compose and under `swarm deploy`, and compares what their containers see.

It imports from tests/docker, which must be in PYTHONPATH. See docs/internals/testing.md.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import verdict
from backend import cgroups
from harness.compare import Json
from listed import LISTED
from projects import PROJECTS
from run import SEARCH_PATH, STOP_SIGNALS, TOP, find_docker, remove_cgroup

SIDES = ("docker", "swarm")
RUN_TIMEOUT = 3600
# The shell is PID 1 and reaps orphans. When it or this process ends, the kernel kills the whole namespace.
ISOLATE = "setpriv --pdeathsig KILL unshare --net --uts --ipc --mount --pid --mount-proc --kill-child"
INIT = ("bash", "-c", '"$@"; exit', "init")


def run_side(side: str, program: str, names: list[str], results: Path) -> None:
    results.mkdir(parents=True, exist_ok=True)
    for name in names:
        (results / f"{name}.json").unlink(missing_ok=True)
    directory, script = Path(f"/run/compose-{os.getpid()}"), Path(__file__).with_name("side.py")
    print(f"running {len(names)} projects on {side}", flush=True)
    try:
        with results.with_suffix(".log").open("w") as log:
            done = subprocess.run(
                [*ISOLATE.split(), *INIT, sys.executable, "-B", script, side, program, directory, results, *names],
                env={"PATH": SEARCH_PATH, "HOME": str(directory), "PYTHONPATH": str(TOP / "tests/docker")},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                timeout=RUN_TIMEOUT,
            )
    finally:
        for cgroup in cgroups(directory):
            remove_cgroup(cgroup)
    if done.returncode != 0:
        sys.exit(f"the run on {side} failed; see {log.name}")


def load(path: Path) -> Json:
    return json.loads(path.read_text()) if path.exists() else {"error": "it has not run"}


def report(names: list[str], results: Path) -> bool:
    failures = {}
    for name in names:
        docker, swarm = (load(results / side / f"{name}.json") for side in SIDES)
        failures[name] = list(verdict.judge(name, docker, swarm, LISTED))
    problems = list(verdict.check_list(LISTED, set(PROJECTS), (TOP / verdict.PAGE).read_text()))
    for line in [*(line for lines in failures.values() for line in lines), *problems]:
        print(f"FAIL {line}")
    failed = {name for name in names if failures[name]}
    listed = {name for item in LISTED for name in item.probes.split() if name in names} - failed
    same = len(names) - len(failed) - len(listed)
    print(f"{len(names)} projects: {same} equal, {len(listed)} differ as listed, {len(failed)} failed; see {results}")
    return not failed and not problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("swarm", type=Path, help="the binary to test")
    parser.add_argument("only", nargs="*", help="run the projects whose name contains one of these")
    parser.add_argument("--results", type=Path, default=TOP / "target/test-compose", help="for results and logs")
    parser.add_argument("--side", choices=SIDES, help="run only this side, and reuse the other's last results")
    options = parser.parse_args()
    for part in options.only:
        if not any(part in name for name in PROJECTS):
            sys.exit(f"no project has {part!r} in its name; the projects are:\n" + "\n".join(PROJECTS))
    names = [name for name in PROJECTS if any(part in name for part in options.only or [""])]
    if os.geteuid() != 0:
        sys.exit("the projects need namespaces and containers; run them as root")
    if not shutil.which("docker-compose", path=SEARCH_PATH):
        sys.exit("docker-compose is needed; install micromamba and run: scripts/setup.sh test")
    find_docker("docker")
    programs = {"docker": find_docker("dockerd"), "swarm": str(options.swarm.resolve())}
    for number in STOP_SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    for side in [options.side] if options.side else SIDES:
        run_side(side, programs[side], names, options.results.resolve() / side)
    sys.exit(0 if report(names, options.results) else 1)


if __name__ == "__main__":
    main()
