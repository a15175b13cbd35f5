"""Runs the probes against Docker 28 and against swarm, and compares the results. See docs/internals/testing.md."""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import probes  # noqa: F401 (importing registers them)
from expected import EXPECTED
from harness import compare, host
from harness.engine import cgroup_of
from harness.probe import PROBES

TOP = Path(__file__).resolve().parents[2]
TOOLS = TOP / "target/tools"
SEARCH_PATH = f"{TOOLS}/docker-28/bin:{os.environ['PATH']}:{TOOLS}:/usr/sbin:/sbin"
MAJOR_VERSION = "28"
RUN_TIMEOUT = 1200
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def find_docker(name: str) -> str:
    program = shutil.which(name, path=SEARCH_PATH)
    version = subprocess.check_output([program, "--version"], text=True).strip() if program else "none"
    if not program or not version.startswith(f"Docker version {MAJOR_VERSION}."):
        sys.exit(f"{name} {MAJOR_VERSION} is needed (found: {version}); run: scripts/setup.sh test-docker")
    return program


def remove_cgroup(name: str) -> None:
    """Cgroups are all that outlives a side's namespaces. One can be removed once its processes have exited."""
    root = Path("/sys/fs/cgroup")
    deadline = time.monotonic() + 30
    while left := [*root.glob(name), *root.glob(f"*/{name}")]:
        if time.monotonic() > deadline:
            sys.exit(f"cannot remove the cgroups {', '.join(map(str, left))}")
        for path, _, files in (found for top in left for found in os.walk(top, topdown=False)):
            with contextlib.suppress(OSError):
                # On cgroup v1, a paused container does not die until it is thawed.
                if "freezer.state" in files:
                    Path(path, "freezer.state").write_text("THAWED")
                Path(path).rmdir()
        time.sleep(0.05)


def run_sides(programs: dict[str, str], names: list[str], results: Path) -> None:
    """Runs the sides at the same time. Each writes SIDE.json and SIDE.log into `results`."""
    # The shell is PID 1 and reaps orphans. When it or this process ends, the kernel kills the whole namespace.
    isolate = "setpriv --pdeathsig KILL unshare --net --uts --ipc --mount --pid --mount-proc --kill-child"
    command = [*isolate.split(), "bash", "-c", '"$@"; exit', "init", sys.executable, "-B", __file__]
    sides: dict[str, subprocess.Popen[bytes]] = {}
    directories = {side: Path(f"/run/probes-{os.getpid()}-{n}") for n, side in enumerate(programs)}
    try:
        for side, program in programs.items():
            (results / f"{side}.json").unlink(missing_ok=True)
            with (results / f"{side}.log").open("w") as log:
                sides[side] = subprocess.Popen(
                    [*command, "--results", results, "--side", side, directories[side], program, *names],
                    env={"PATH": SEARCH_PATH, "HOME": str(directories[side])},
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
        for side, process in sides.items():
            if process.wait(RUN_TIMEOUT) != 0:
                sys.exit(f"the run against {side} failed; see {results / side}.log")
    finally:
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        for process in sides.values():
            process.kill()
            process.wait()
        for directory in directories.values():
            remove_cgroup(cgroup_of(directory))


def report(names: list[str], results: Path) -> bool:
    docker, swarm = (json.loads((results / f"{side}.json").read_text()) for side in ("docker", "swarm"))
    verdicts = {name: list(compare.judge(name, docker[name], swarm[name], EXPECTED)) for name in names}
    problems = list(compare.check_list(EXPECTED, set(PROBES), (TOP / "docs/from-docker-swarm.md").read_text()))
    for line in [*(line for lines in verdicts.values() for line in lines), *problems]:
        print(f"FAIL {line}")
    failed = {name for name, lines in verdicts.items() if lines}
    listed = {name for item in EXPECTED for name in item.probes.split() if name in verdicts} - failed
    same = len(names) - len(failed) - len(listed)
    print(f"{len(names)} probes: {same} equal, {len(listed)} differ on purpose, {len(failed)} failed; see {results}")
    return not failed and not problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("swarm", help="the binary to test")
    parser.add_argument("only", nargs="*", help="run the probes whose name contains one of these")
    parser.add_argument("--results", type=Path, default=TOP / "target/test-docker", help="for results and logs")
    parser.add_argument("--side", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    results = options.results.resolve()
    if options.side:
        side, directory = options.side
        host.main(side, options.swarm, Path(directory), results / f"{side}.json", options.only)
        return
    for part in options.only:
        if not any(part in name for name in PROBES):
            sys.exit(f"no probe has {part!r} in its name; the probes are:\n" + "\n".join(PROBES))
    names = [name for name in PROBES if any(part in name for part in options.only or [""])]
    if os.geteuid() != 0:
        sys.exit("the probes create namespaces and containers; run them as root")
    find_docker("docker")
    programs = {"docker": find_docker("dockerd"), "swarm": str(Path(options.swarm).resolve())}
    results.mkdir(parents=True, exist_ok=True)
    for number in STOP_SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    run_sides(programs, names, results)
    sys.exit(0 if report(names, results) else 1)


if __name__ == "__main__":
    main()
