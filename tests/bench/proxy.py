"""Measures the HTTP proxy beside Caddy and Traefik.

Run it with `make bench-proxy`; docs/internals/benchmarks.md has the method.
"""

import json
import os
import re
import resource
import shutil
import statistics
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

TOOLS = Path(__file__).resolve().parents[2] / "target/tools"
CLUSTER = "proxybench"
ROUNDS = 5
SECONDS = 5
CONNECTIONS = 64
MANY_CONNECTIONS = 1000
# wrk needs several seconds for that many TLS handshakes.
MEMORY_SECONDS = {"http": 5, "https": 20}
BACKEND_PORT = 8080
BODY = "x" * 100
# A route is either HTTP or HTTPS, so each scheme has its own name for the host.
HOSTS = {"http": "127.0.0.1", "https": "localhost"}

NGINX = f"""
daemon off;
master_process off;
user root;
pid /nginx.pid;
error_log stderr;
events {{ worker_connections 8192; }}
http {{
    access_log off;
    keepalive_requests 1000000000;
    server {{ listen 80 backlog=4096; return 200 {BODY}; }}
}}
"""

# Prints the seconds from connecting to the end of the response.
TIMED_REQUEST = """
import http.client, sys, time
connection = http.client.HTTPConnection("127.0.0.1", timeout=60)
start = time.monotonic()
connection.request("GET", "/", headers={"Host": sys.argv[1]})
response = connection.getresponse()
response.read()
print(time.monotonic() - start) if response.status == 200 else sys.exit(f"status {response.status}")
"""


@dataclass(frozen=True)
class Subject:
    name: str
    pid: int
    ports: dict[str, int]

    def url(self, scheme: str) -> str:
        return f"{scheme}://{HOSTS[scheme]}:{self.ports[scheme]}/"


@dataclass(frozen=True)
class Load:
    rate: float
    p99_ms: float
    failures: int

    @staticmethod
    def parse(output: str) -> "Load":
        rate = re.search(r"Requests/sec:\s+([\d.]+)", output)
        p99 = re.search(r"99%\s+([\d.]+)(us|ms|s)", output)
        if not rate or not p99:
            sys.exit(f"cannot read the output of wrk:\n{output}")
        errors = "".join(re.findall(r"(?:Socket errors|3xx responses):(.*)", output))
        failures = sum(int(count) for count in re.findall(r"\d+", errors))
        return Load(float(rate[1]), float(p99[1]) * {"us": 0.001, "ms": 1, "s": 1000}[p99[2]], failures)


def run(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if result.returncode != 0:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)


class Host:
    """The only host of a `swarm dev` cluster."""

    def __init__(self, binary: Path, work: Path, cleanup: ExitStack) -> None:
        self.binary, self.work, self.cleanup = binary, work, cleanup
        run(binary, "dev", "up", "--name", CLUSTER, "--nodes", "1", "--data-root", work / "data")
        cleanup.callback(run, binary, "dev", "down", "--name", CLUSTER)
        host = json.loads(run(binary, "dev", "ls", "--name", CLUSTER, "--format", "json"))
        self.address: str = host["Address"]
        self.socket: str = host["Socket"]
        self.enter = [str(binary), "dev", "exec", "--name", CLUSTER, "1", "--"]

    def swarm(self, *arguments: str | Path) -> str:
        return run(self.binary, "-H", f"unix://{self.socket}", *arguments)

    def start(self, name: str, config: object, *command: str) -> int:
        """Runs a proxy with `config` in NAME.json and returns its process ID."""
        (self.work / f"{name}.json").write_text(json.dumps(config))
        environment = {**os.environ, "XDG_DATA_HOME": str(self.work), "XDG_CONFIG_HOME": str(self.work)}
        with (self.work / f"{name}.out").open("w") as output:
            process = subprocess.Popen(
                [*self.enter, name, *command], cwd=self.work, env=environment, stdout=output, stderr=output
            )
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process.pid

    def answers(self, url: str) -> bool:
        curl = [*self.enter, "curl", "--silent", "--insecure", "--noproxy", "*", "--max-time", "5", url]
        return subprocess.run(curl, capture_output=True, text=True).stdout == BODY

    def wrk(self, url: str, connections: int, seconds: int) -> list[str]:
        return [*self.enter, "wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "--timeout", "30s", "--latency", url]


def import_nginx(host: Host) -> None:
    nginx = shutil.which("nginx") or "nginx"
    (host.work / "nginx.conf").write_text(NGINX)
    (host.work / "passwd").write_text("root:x:0:0::/:/nginx\n")
    (host.work / "group").write_text("root:x:0:\n")
    files: dict[str, str | Path] = {"nginx": nginx, "nginx.conf": host.work / "nginx.conf"}
    files |= {f"etc/{name}": host.work / name for name in ("passwd", "group")}
    files |= {library[1:]: library for library in re.findall(r"/\S+", run("ldd", nginx))}
    with tarfile.open(host.work / "nginx.tar", "w", dereference=True) as archive:
        for name, source in files.items():
            archive.add(source, name)
        archive.add(host.work, "var/lib/nginx", recursive=False)
    command = 'CMD ["/nginx", "-e", "stderr", "-c", "/nginx.conf"]'
    host.swarm("image", "import", "--change", command, host.work / "nginx.tar", "bench-nginx:1")


def start_swarm(host: Host) -> Subject:
    for name in ("cert", "key"):
        host.swarm("secret", "create", name, host.work / f"{name}.pem")
    host.swarm(
        *("service", "create", "--name", "backend", "--no-resolve-image", "--ulimit", "nofile=16384"),
        *("--publish", f"mode=host,published={BACKEND_PORT},target=80"),
        *("--route", f"host={HOSTS['http']},port=80,tls=off"),
        *("--route", f"host={HOSTS['https']},port=80,certificate=cert,key=key"),
        "bench-nginx:1",
    )
    wait_until("the route is served", lambda: host.answers(f"http://{HOSTS['http']}/"))
    pid = run("pgrep", "--full", f"^swarm proxy .*{host.work}/")
    return Subject("swarm", int(pid), {"http": 80, "https": 443})


def start_caddy(host: Host) -> Subject:
    ports = {"http": 8081, "https": 8441}
    transport = {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 2048}}
    upstreams = [{"dial": f"{host.address}:{BACKEND_PORT}"}]
    handler = {"handler": "reverse_proxy", "upstreams": upstreams, "transport": transport}
    servers = {
        scheme: {
            "listen": [f":{port}"],
            "routes": [{"match": [{"host": [HOSTS[scheme]]}], "handle": [handler]}],
            "automatic_https": {"disable": True},
            "logs": {},
            **({"tls_connection_policies": [{}]} if scheme == "https" else {}),
        }
        for scheme, port in ports.items()
    }
    log = {"output": "file", "filename": "caddy.log", "roll_gzip": False, "roll_keep": 1}
    certificates = {"load_files": [{"certificate": "cert.pem", "key": "key.pem"}]}
    config = {
        "admin": {"disabled": True},
        "logging": {"logs": {"default": {"writer": log}}},
        "apps": {"http": {"servers": servers}, "tls": {"certificates": certificates}},
    }
    pid = host.start("caddy", config, "run", "--config", "caddy.json")
    return Subject(f"Caddy {run('caddy', 'version').split()[0].lstrip('v')}", pid, ports)


def start_traefik(host: Host) -> Subject:
    ports = {"http": 8082, "https": 8442}
    routers = {
        scheme: {
            "entryPoints": [scheme],
            "rule": f"Host(`{name}`)",
            "service": "backend",
            **({"tls": {}} if scheme == "https" else {}),
        }
        for scheme, name in HOSTS.items()
    }
    services = {"backend": {"loadBalancer": {"servers": [{"url": f"http://{host.address}:{BACKEND_PORT}"}]}}}
    certificates = [{"certFile": "cert.pem", "keyFile": "key.pem"}]
    routes = {"http": {"routers": routers, "services": services}, "tls": {"certificates": certificates}}
    (host.work / "routes.yml").write_text(json.dumps(routes))
    config = {
        "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
        "entryPoints": {scheme: {"address": f":{port}"} for scheme, port in ports.items()},
        "providers": {"file": {"filename": "routes.yml", "watch": False}},
        "serversTransport": {"maxIdleConnsPerHost": 2048},
        "accessLog": {"filePath": "traefik.log", "format": "json", "bufferingSize": 1000},
    }
    pid = host.start("traefik", config, "--configFile=traefik.json")
    return Subject(f"Traefik {run('traefik', 'version').split()[1]}", pid, ports)


def compare(host: Host, subjects: list[Subject], scheme: str) -> list[list[str]]:
    """The first subject is ours. The order rotates, so that none always follows the same other."""
    loads: dict[str, list[Load]] = {subject.name: [] for subject in subjects}
    for turn in range(ROUNDS):
        for subject in subjects[turn % len(subjects) :] + subjects[: turn % len(subjects)]:
            load = Load.parse(run(*host.wrk(subject.url(scheme), CONNECTIONS, SECONDS)))
            print(f"{scheme} {subject.name}: {load}", file=sys.stderr)
            if load.failures or not load.rate:
                sys.exit(f"{subject.name} did not answer all requests")
            loads[subject.name].append(load)
    rates = [[load.rate for load in rounds] for rounds in loads.values()]
    p99s = [statistics.median(load.p99_ms for load in rounds) for rounds in loads.values()]
    fastest = max(rates[1:], key=statistics.median)
    ratio = statistics.median(ours / theirs for ours, theirs in zip(rates[0], fastest, strict=True))
    cells = [f"{statistics.median(rounds):,.0f} ({min(rounds):,.0f} to {max(rounds):,.0f})" for rounds in rates]
    return [
        [f"{scheme.upper()}, requests per second", *cells, f"{ratio:.1f}"],
        [f"{scheme.upper()}, 99th percentile", *(f"{p99:.1f} ms" for p99 in p99s), f"{min(p99s[1:]) / p99s[0]:.1f}"],
    ]


def peak_megabytes(host: Host, subject: Subject, scheme: str) -> float:
    peak = 0
    command = host.wrk(subject.url(scheme), MANY_CONNECTIONS, MEMORY_SECONDS[scheme])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as wrk:
        while wrk.poll() is None:
            status = Path(f"/proc/{subject.pid}/status").read_text()
            peak = max(peak, int(status.split("VmRSS:")[1].split()[0]))
            time.sleep(0.1)
        load = Load.parse(wrk.communicate()[0])
    print(f"{scheme} {subject.name}, {MANY_CONNECTIONS} connections: {load}", file=sys.stderr)
    if load.failures or not load.rate:
        print(f"WARNING: {subject.name} did not serve all connections; its memory is understated", file=sys.stderr)
    return peak * 1024 / 1e6


def memory(host: Host, subjects: list[Subject], scheme: str) -> list[str]:
    peaks = [peak_megabytes(host, subject, scheme) for subject in subjects]
    name = f"{scheme.upper()}, peak RSS with {MANY_CONNECTIONS:,} busy connections"
    return [name, *(f"{peak:.1f} MB" for peak in peaks), f"{min(peaks[1:]) / peaks[0]:.1f}"]


def first_requests(host: Host) -> list[float]:
    host.swarm(
        *("service", "create", "--name", "sleeper", "--route", "host=sleeper.test,port=80,tls=off"),
        *("--autoscale", "min=0,max=1,requests=100,idle=10s", "--no-resolve-image", "bench-nginx:1"),
    )
    times = []
    for _ in range(ROUNDS):
        wait_until("the service is scaled to zero", lambda: not host.swarm("ps", "-q", "--filter", "name=sleeper"))
        times.append(float(run(*host.enter, sys.executable, "-c", TIMED_REQUEST, "sleeper.test")))
    return times


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: proxy.py SWARM_BINARY")
    os.environ["PATH"] = f"{TOOLS}:{os.environ['PATH']}:/usr/sbin:/sbin"
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    with ExitStack() as cleanup:
        work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix=CLUSTER, dir="/var/tmp"))).resolve()
        work.chmod(0o755)
        run(
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"),
            *("-keyout", work / "key.pem", "-out", work / "cert.pem"),
        )
        host = Host(Path(sys.argv[1]).resolve(), work, cleanup)
        import_nginx(host)
        subjects = [start_swarm(host), start_caddy(host), start_traefik(host)]
        urls = [subject.url(scheme) for subject in subjects for scheme in HOSTS]
        wait_until("all proxies answer", lambda: all(host.answers(url) for url in urls))

        rows = [row for scheme in HOSTS for row in compare(host, subjects, scheme)]
        rows += [memory(host, subjects, scheme) for scheme in HOSTS]
        print_row(["Measurement", *(subject.name for subject in subjects), "Ratio"])
        print("|---" * (len(subjects) + 2) + "|")
        for row in rows:
            print_row(row)
        times = first_requests(host)
        runs = ", ".join(f"{seconds:.2f}" for seconds in times)
        print(f"\nFirst request to a service scaled to zero: {statistics.median(times):.2f} s ({runs})")


if __name__ == "__main__":
    main()
