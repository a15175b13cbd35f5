"""Runs real web programs behind routes, each in a new cluster and through a rolling update.

usage: scripts/isolate.sh python3 -B tests/webapps/main.py SWARM_BINARY [NAME...]
Run it as root, after tests/webapps/setup.sh.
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
from pathlib import Path

from harness.cluster import OUTSIDE, Cluster
from harness.process import TOOLS, run
from scenarios import grpc, haproxy, login, nextjs, socketio, wildcard

SCENARIOS: dict[str, Callable[[Cluster], str]] = {
    "socketio": socketio.test,
    "nextjs": nextjs.test,
    "grpc": grpc.test,
    "login": login.test,
    "haproxy": haproxy.test,
    "wildcard": wildcard.test,
}


def passes(binary: Path, name: str) -> bool:
    work = Path(tempfile.mkdtemp(prefix=f"webapps-{name}-", dir="/var/tmp")).resolve()
    work.chmod(0o755)
    start = time.monotonic()
    try:
        with ExitStack() as cleanup:
            summary = SCENARIOS[name](Cluster(binary, work, cleanup))
    except Exception:
        print(f"FAIL {name}; logs are in {work}\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(work)
    print(f"ok   {name} ({time.monotonic() - start:.0f} s): {summary}", flush=True)
    return True


def main() -> None:
    names = sys.argv[2:] or list(SCENARIOS)
    if len(sys.argv) < 2 or not set(names) <= SCENARIOS.keys():
        sys.exit(f"{__doc__}Names: {' '.join(SCENARIOS)}")
    if len(socket.if_nameindex()) > 1 or not Path("/run/hosts").exists():
        sys.exit("run this as root under scripts/isolate.sh: it changes addresses and mounts")
    if not (TOOLS / "programs/pins").exists():
        sys.exit("the programs are missing; run tests/webapps/setup.sh")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # lego finds a zone's name servers through the system's resolver, whichever resolver it is given.
    Path("/run/resolv.conf").write_text(f"nameserver {OUTSIDE}\n")
    run("mount", "--no-mtab", "--bind", "/run/resolv.conf", "/etc/resolv.conf")
    results = [passes(Path(sys.argv[1]).resolve(), name) for name in names]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
