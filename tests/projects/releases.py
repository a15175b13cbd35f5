"""Takes each project through a good release and six broken ones, with default settings and under numbered requests.

usage: scripts/isolate.sh python3 -B tests/projects/releases.py SWARM_BINARY [NAME...]
Run it as root, after tests/projects/setup.sh. The name `kills` repeats Django's broken worker, and kills the client or
the leader at each step.
"""

import sys
from pathlib import Path

from clients import PROJECTS
from harness.deployment import Deployment
from harness.release import APPLICATIONS, FAULTS, STEPS, Releases
from harness.runner import passes, prepare


def release_each_way(deployment: Deployment) -> str:
    releases = Releases(deployment)
    results = [f"good: {releases.succeed()} requests"]
    results += [f"{name}: {releases.fail(fault):.1f} s" for name, fault in FAULTS.items()]
    return ", ".join(results)


def kill_at_each_step(deployment: Deployment) -> str:
    releases = Releases(deployment)
    results = []
    for victim in ("client", "leader"):
        for step in STEPS:
            seconds = releases.fail(FAULTS["broken worker"], kill=(victim, step))
            results.append(f"{victim} killed when {step}: {seconds:.1f} s")
    return ", ".join(results)


def main() -> None:
    tests = {name: (PROJECTS[name], release_each_way) for name in APPLICATIONS}
    tests["kills"] = (PROJECTS["django"], kill_at_each_step)
    names = sys.argv[2:] or list(tests)
    if len(sys.argv) < 2 or not set(names) <= tests.keys():
        sys.exit(f"{__doc__}Names: {' '.join(tests)}")
    chosen = [tests[name] for name in names]
    prepare(project for project, _ in chosen)
    results = [passes(Path(sys.argv[1]).resolve(), project, test) for project, test in chosen]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
