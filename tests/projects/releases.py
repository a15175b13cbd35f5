"""Takes each project through a good release and six broken ones, with default settings and under numbered requests.

usage: scripts/isolate.sh python3 -B tests/projects/releases.py SWARM_BINARY [NAME...]
Run it as root, after tests/projects/setup.sh. The name `kills` repeats Django's broken worker, and kills the client or
the leader at each step.
"""

import os
import shutil
import sys
import tempfile
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from clients import PROJECTS
from harness.cluster import Cluster
from harness.deployment import Deployment
from harness.release import APPLICATIONS, FAULTS, STEPS, Releases


def release_each_way(releases: Releases) -> str:
    results = [f"good: {releases.succeed()} requests"]
    results += [f"{name}: {releases.fail(fault):.1f} s" for name, fault in FAULTS.items()]
    return ", ".join(results)


def kill_at_each_step(releases: Releases) -> str:
    results = []
    for victim in ("client", "leader"):
        for step in STEPS:
            seconds = releases.fail(FAULTS["broken worker"], kill=(victim, step))
            results.append(f"{victim} killed when {step}: {seconds:.1f} s")
    return ", ".join(results)


def passes(binary: Path, name: str, test: Callable[[Releases], str]) -> bool:
    work = Path(tempfile.mkdtemp(prefix=f"releases-{name}-", dir="/var/tmp")).resolve()
    work.chmod(0o755)
    try:
        with ExitStack() as cleanup:
            summary = test(Releases(Deployment(Cluster(binary, work, cleanup), PROJECTS[name])))
    except Exception:
        print(f"FAIL {name}; logs are in {work}\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(work)
    print(f"ok   {name}: {summary}", flush=True)
    return True


def main() -> None:
    tests = {name: (name, release_each_way) for name in APPLICATIONS} | {"kills": ("django", kill_at_each_step)}
    names = sys.argv[2:] or list(tests)
    if len(sys.argv) < 2 or not set(names) <= tests.keys():
        sys.exit(f"{__doc__}Names: {' '.join(tests)}")
    if not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh, which hides the machine's network and its Docker socket")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    results = [passes(Path(sys.argv[1]).resolve(), *tests[name]) for name in names]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
