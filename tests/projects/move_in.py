"""Moves projects from Docker 28 into a cluster with `swarm deploy --from`.

usage: scripts/isolate.sh python3 -B tests/projects/move_in.py SWARM_BINARY [NAME...]
Run it as root, after tests/projects/setup.sh. "benchmark" runs only if it is named.
With DOCKER_STORE=containerd, Docker keeps its images in containerd, as new installations of Docker 29 do.
"""

import os
import shutil
import signal
import socket
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from clients import PROJECTS
from harness.docker import TOOLS
from moves import benchmark, real, small
from moves.site import Site

TESTS: dict[str, Callable[[Site], None]] = {
    **{name: partial(real.move, project) for name, project in PROJECTS.items()},
    "rejections": small.rejections,
    "source-tree": small.source_tree,
    "interruptions": small.interruptions,
    "deployed-elsewhere": small.deployed_elsewhere,
    "unreadable": small.unreadable,
    "stack": small.stack,
    "two-hosts": small.two_hosts,
}
ALL = TESTS | {"benchmark": benchmark.measure}


def passes(binary: Path, name: str) -> bool:
    work, began = Path(tempfile.mkdtemp(prefix="move-", dir="/var/tmp")).resolve(), time.monotonic()
    work.chmod(0o755)
    os.environ["HOME"] = str(work)
    try:
        with ExitStack() as cleanup:
            ALL[name](Site(binary, work, cleanup))
    except Exception:
        print(f"FAIL {name}; logs are in {work}\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(work)
    print(f"ok   {name}: {time.monotonic() - began:.0f} s", flush=True)
    return True


def main() -> None:
    names = sys.argv[2:] or list(TESTS)
    if len(sys.argv) < 2 or not set(names) <= ALL.keys():
        sys.exit(f"{__doc__}Names: {' '.join(ALL)}")
    if len(socket.if_nameindex()) > 1 or not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh, which hides the machine's network and its Docker socket")
    os.environ["PATH"] += f":/usr/sbin:/sbin:{TOOLS}:{TOOLS}/docker-28/bin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [passes(Path(sys.argv[1]).resolve(), name) for name in names]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
