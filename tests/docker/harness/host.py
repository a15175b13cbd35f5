"""One side of the comparison: sets up a host, starts its daemon and runs the probes.

It runs in new PID, mount, network and UTS namespaces, so every process, mount and interface ends with it.
"""

import json
import os
import socket
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from http.server import ThreadingHTTPServer
from pathlib import Path
from socketserver import ThreadingTCPServer, ThreadingUDPServer

from . import dns, images
from .engine import Engine, ProbeError, cgroup_of, wait
from .probe import EXCLUSIVE, PROBES

ADDRESS = "192.0.2.1"
HOSTNAME = "probe-host"
WORKERS = 4


def run(line: str) -> None:
    subprocess.run(line.split(), check=True)


def prepare(directory: Path) -> None:
    if os.getppid() != 1 or Path("/proc/net/route").read_text().count("\n") > 1:
        sys.exit("a side must run in the namespaces that run.py creates")
    # Hides the sockets and state of engines that are installed on the machine.
    run("mount -t tmpfs -o mode=755 tmpfs /run")
    directory.mkdir()
    run(f"mount -t tmpfs -o mode=755 tmpfs {directory}")
    run(f"mount --make-shared {directory}")
    files = {
        "resolv.conf": f"nameserver {ADDRESS}\nsearch example.test\noptions timeout:3\n",
        "hosts": "127.0.0.1 localhost\n198.51.100.9 only-on-the-host\n",
    }
    for name, text in files.items():
        (directory / name).write_text(text)
        target = Path("/etc", name).resolve()
        if target.is_relative_to("/run"):
            target.parent.mkdir(parents=True, exist_ok=True)
            target.touch()
        run(f"mount --bind {directory / name} {target}")
    (directory / "daemon.json").write_text("{}")
    (directory / "shared").mkdir()
    (directory / "shared/file").write_text("from the host\n")
    socket.sethostname(HOSTNAME)
    # The default route leads to the other end of a veth pair, which is in this namespace too.
    run("ip link add eth0 type veth peer name unplugged")
    run(f"ip address add {ADDRESS}/24 dev eth0")
    for name in ("lo", "eth0", "unplugged"):
        run(f"ip link set {name} up")
    run("ip route add default via 192.0.2.254")
    images.contents()
    for server in (
        ThreadingHTTPServer(("127.0.0.1", images.REGISTRY_PORT), images.Registry),
        ThreadingUDPServer((ADDRESS, 53), dns.Upstream),
        ThreadingTCPServer((ADDRESS, 53), dns.Upstream),
    ):
        threading.Thread(target=server.serve_forever, daemon=True).start()


def start(side: str, program: str, engine: Engine) -> None:
    at = engine.directory
    options = {
        "docker": f"--data-root {at}/data --exec-root {at}/run --pidfile {at}/pid --cgroup-parent /{cgroup_of(at)}"
        " --exec-opt native.cgroupdriver=cgroupfs",
        "swarm": f"daemon --data-dir {at}/data --run-dir {at}/run",
    }[side]
    options += f" --config-file {at}/daemon.json -H unix://{engine.socket} --insecure-registry {images.REGISTRY}"
    daemon = subprocess.Popen([program, *options.split()])

    def serves() -> bool:
        if daemon.poll() is not None:
            raise ProbeError(f"{program} exited with status {daemon.returncode}")
        try:
            return engine.request("GET", "/_ping").status == 200
        except OSError:
            return False

    wait("the daemon", serves)
    engine.docker(f"swarm init --advertise-addr {ADDRESS}")
    wait("the node", lambda: engine.get("/nodes")[0]["Status"]["State"] == "ready")
    for name in images.VARIANTS:
        if name != "remote":
            engine.docker(f"pull {images.REGISTRY}/{name}:1")


def main(side: str, program: str, directory: Path, output: Path, names: list[str]) -> None:
    os.umask(0o022)
    os.environ["STACK_CLI"] = program if side == "swarm" else "docker"
    prepare(directory)
    start(side, program, Engine(directory, "setup"))
    results: dict[str, dict[str, object]] = {}

    def one(name: str) -> None:
        began = time.monotonic()
        try:
            results[name] = {"value": PROBES[name](Engine(directory, name))}
        except Exception as error:
            traceback.print_exc()
            results[name] = {"error": f"{type(error).__name__}: {error}"}
        print(f"probe {name}: {time.monotonic() - began:.1f} s", flush=True)

    for name in names:
        if name in EXCLUSIVE:
            one(name)
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(one, [name for name in names if name not in EXCLUSIVE]))
    text = json.dumps(results, indent=1, sort_keys=True)
    output.write_text(text.replace(str(directory), "<dir>").replace(cgroup_of(directory), "<cgroup>"))
