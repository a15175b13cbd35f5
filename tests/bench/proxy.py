"""Measures the HTTP proxy beside nginx, HAProxy, Caddy and Traefik.

Run it with `make bench-proxy`; docs/internals/benchmarks.md has the method. tests/proxy starts its proxies with the
functions of this module.
"""

import json
import os
import re
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

TOOLS = Path(__file__).resolve().parents[2] / "target/tools"
CLUSTER = "proxybench"
ROUNDS = 5
SECONDS = 5
CONNECTIONS = 64
MANY_CONNECTIONS = 1000
# With this pause before each request, the connections send about 1,000 requests a second.
PACE = f"function delay() return math.random(1, {2 * CONNECTIONS}) end"
# wrk needs several seconds for that many TLS handshakes.
MEMORY_SECONDS = {"http": 5, "https": 20}
# Peak RSS is read after this many distinct clients have used a route with a rate limit.
CLIENT_COUNTS = (1000, 100_000, 200_000)
CORES = len(os.sched_getaffinity(0))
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

NGINX_PROXY = """
daemon off;
user root;
worker_processes %(cores)d;
pid nginx.pid;
events { worker_connections 4096; }
http {
    log_format json escape=json '{"time":"$time_iso8601","client":"$remote_addr","scheme":"$scheme",'
        '"protocol":"$server_protocol","method":"$request_method","host":"$host","path":"$uri","status":$status,'
        '"bytes":$body_bytes_sent,"duration":$request_time,"task":"$upstream_addr","user_agent":"$http_user_agent"}';
    access_log nginx.log json buffer=64k flush=1s;
    client_body_temp_path nginx-body;
    proxy_temp_path nginx-proxy;
    fastcgi_temp_path nginx-fastcgi;
    scgi_temp_path nginx-scgi;
    uwsgi_temp_path nginx-uwsgi;
    keepalive_requests 1000000000;
    ssl_protocols TLSv1.2 TLSv1.3;
    ssl_certificate cert.pem;
    ssl_certificate_key key.pem;
    upstream backend { server %(backend)s; keepalive 2048; keepalive_requests 1000000000; }
    map $http_upgrade $connection_upgrade { default upgrade; "" ""; }
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $connection_upgrade;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Host $http_host;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header Forwarded 'for=$remote_addr;host="$http_host";proto=$scheme';
    %(directives)s
    server { listen %(http_port)d reuseport backlog=4096; listen %(https_port)d ssl http2 reuseport backlog=4096;
        return 404; }
    server { listen %(http_port)d; server_name %(http)s; location / { proxy_pass http://backend; } }
    server { listen %(https_port)d; server_name %(https)s; location / { proxy_pass http://backend; } }
}
"""

HAPROXY = """
global
    nbthread {cores}
    maxconn 4096
ring access
    format raw
    size 1048576
    server file unix@{work}/haproxy.sock
defaults
    mode http
    timeout connect 2s
    timeout client 75s
    timeout server 60s
backend tasks
    http-reuse always
    server task {backend}
"""
HAPROXY_FRONTEND = """
frontend {scheme}
    bind :{port} {options}
    log ring@access local0
    log-format '{log}'
    http-request capture req.fhdr(host) len 256
    http-request capture req.fhdr(user-agent) len 1024
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Forwarded-Host %[req.fhdr(host)]
    http-request set-header X-Forwarded-Proto {scheme}
    http-request set-header X-Real-IP %[src]
    http-request set-header Forwarded 'for=%[src];host="%[req.fhdr(host)]";proto={scheme}'
    use_backend tasks if {{ req.hdr(host),field(1,:) -i {name} }}
"""
HAPROXY_LOG = (
    '{"time":"%tr","client":"%ci","scheme":"%f","protocol":"%HV","method":"%HM","host":"%[capture.req.hdr(0),json]",'
    '"path":"%HP","status":%ST,"bytes":%B,"duration_ms":%Ta,"task":"%s","user_agent":"%[capture.req.hdr(1),json]"}'
)

# For wrk: one request from each client address after the first argument, up to the second. Prints how many failed.
DISTINCT_CLIENTS = """
function init(arguments)
    client, left, failed = tonumber(arguments[1]), arguments[2] - arguments[1], 0
end
function request()
    client = client + 1
    local address = string.format("100.%d.%d.%d", 64 + client / 65536, client / 256 % 256, client % 256)
    return wrk.format("GET", "/", {["X-Forwarded-For"] = address})
end
function response(status)
    left, failed = left - 1, failed + (status == 200 and 0 or 1)
    if left == 0 then
        print("failed " .. failed)
        os.exit(0)
    end
end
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


def wait_until(what: str, condition: Callable[[], bool], timeout: float = 120) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)


class Host:
    """The only host of a `swarm dev` cluster."""

    def __init__(self, binary: Path, work: Path, cleanup: ExitStack, name: str) -> None:
        self.binary, self.work, self.cleanup = binary, work, cleanup
        run(binary, "dev", "up", "--name", name, "--nodes", "1", "--data-root", work / "data")
        cleanup.callback(run, binary, "dev", "down", "--name", name)
        host = json.loads(run(binary, "dev", "ls", "--name", name, "--format", "json"))
        self.address: str = host["Address"]
        self.socket: str = host["Socket"]
        self.enter = [str(binary), "dev", "exec", "--name", name, "1", "--"]

    def swarm(self, *arguments: str | Path) -> str:
        return run(self.binary, "-H", f"unix://{self.socket}", *arguments)

    def start(self, name: str, config: str, *command: str) -> int:
        """Runs a proxy with `config` in the file that is its last argument, and returns its process ID."""
        (self.work / command[-1]).write_text(config)
        environment = {**os.environ, "XDG_DATA_HOME": str(self.work), "XDG_CONFIG_HOME": str(self.work)}
        with (self.work / f"{name}.out").open("w") as output:
            process = subprocess.Popen(
                [*self.enter, name, *command],
                cwd=self.work,
                env=environment,
                stdout=output,
                stderr=output,
                process_group=0,
            )

        def stop() -> None:
            if process.poll() is not None:
                print(f"{name} exited:\n{(self.work / f'{name}.out').read_text()}", file=sys.stderr)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

        self.cleanup.callback(stop)
        return process.pid

    def proxy_pid(self) -> int | None:
        found = subprocess.run(["pgrep", "--full", f"^swarm proxy .*{self.work}/"], capture_output=True).stdout
        return int(found) if found else None

    def answers(self, url: str, *options: str) -> bool:
        curl = [*self.enter, "curl", "--silent", "--insecure", "--noproxy", "*", "--max-time", "5", *options, url]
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


def start_host(binary: Path, name: str, cleanup: ExitStack) -> Host:
    """Starts a cluster that has the image bench-nginx:1, and a certificate in files and in secrets."""
    os.environ["PATH"] = f"{TOOLS}:{os.environ['PATH']}:/usr/sbin:/sbin"
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    work = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix=name, dir="/var/tmp"))).resolve()
    work.chmod(0o755)
    run(
        *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
        *("-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"),
        *("-keyout", work / "key.pem", "-out", work / "cert.pem"),
    )
    host = Host(binary.resolve(), work, cleanup, name)
    import_nginx(host)
    for secret in ("cert", "key"):
        host.swarm("secret", "create", secret, work / f"{secret}.pem")
    return host


def start_swarm(host: Host, names: dict[str, str], port: int) -> Subject:
    host.swarm(
        *("service", "create", "--name", "backend", "--no-resolve-image", "--ulimit", "nofile=16384"),
        *("--publish", f"mode=host,published={BACKEND_PORT},target=80"),
        *("--route", f"host={names['http']},port={port},tls=off"),
        *("--route", f"host={names['https']},port={port},certificate=cert,key=key"),
        "bench-nginx:1",
    )
    wait_until("the proxy runs", lambda: host.proxy_pid() is not None)
    return Subject("swarm", host.proxy_pid() or sys.exit("the proxy exited"), {"http": 80, "https": 443})


def start_nginx(host: Host, names: dict[str, str], backend: str, directives: str = "") -> Subject:
    ports = {"http": 8083, "https": 8444}
    values = {"cores": CORES, "backend": backend, "directives": directives, **names}
    config = NGINX_PROXY % (values | {f"{scheme}_port": port for scheme, port in ports.items()})
    pid = host.start("nginx", config, "-e", "stderr", "-p", str(host.work), "-c", "nginx-proxy.conf")
    version = subprocess.run(["nginx", "-v"], capture_output=True, text=True).stderr
    return Subject(f"nginx {version.split('/')[1].split()[0]}", pid, ports)


def collect_log(listener: socket.socket, path: Path) -> None:
    """HAProxy buffers its log only on the way to a socket, so this writes the file for it."""
    connection, _ = listener.accept()
    with listener, connection, path.open("wb") as file, suppress(ConnectionError):
        while lines := connection.recv(1 << 20):
            file.write(lines)
            time.sleep(0.005)


def start_haproxy(host: Host, names: dict[str, str], backend: str) -> Subject:
    ports = {"http": 8084, "https": 8445}
    (host.work / "both.pem").write_text("".join((host.work / f"{name}.pem").read_text() for name in ("cert", "key")))
    listener = socket.create_server(str(host.work / "haproxy.sock"), family=socket.AF_UNIX)
    threading.Thread(target=collect_log, args=(listener, host.work / "haproxy.log"), daemon=True).start()
    config = HAPROXY.format(cores=CORES, work=host.work, backend=backend)
    for scheme, options in {"http": "", "https": "ssl crt both.pem alpn h2,http/1.1"}.items():
        config += HAPROXY_FRONTEND.format(
            scheme=scheme, port=ports[scheme], options=options, name=names[scheme], log=HAPROXY_LOG
        )
    pid = host.start("haproxy", config, "-db", "-f", "haproxy.cfg")
    return Subject(f"HAProxy {run('haproxy', '-v').split()[2].split('-')[0]}", pid, ports)


def start_caddy(host: Host, names: dict[str, str], backend: str) -> Subject:
    ports = {"http": 8081, "https": 8441}
    transport = {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 2048}}
    handler = {"handler": "reverse_proxy", "upstreams": [{"dial": backend}], "transport": transport}
    not_found = {"handle": [{"handler": "static_response", "status_code": 404}]}
    servers = {
        scheme: {
            "listen": [f":{port}"],
            "routes": [{"match": [{"host": [names[scheme]]}], "handle": [handler]}, not_found],
            "protocols": ["h1", "h2"],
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
    pid = host.start("caddy", json.dumps(config), "run", "--config", "caddy.json")
    return Subject(f"Caddy {run('caddy', 'version').split()[0].lstrip('v')}", pid, ports)


def start_traefik(host: Host, names: dict[str, str], backend: str) -> Subject:
    ports = {"http": 8082, "https": 8442}
    routers = {
        scheme: {
            "entryPoints": [scheme],
            "rule": f"Host(`{name}`)",
            "service": "backend",
            **({"tls": {}} if scheme == "https" else {}),
        }
        for scheme, name in names.items()
    }
    services = {"backend": {"loadBalancer": {"servers": [{"url": f"http://{backend}"}]}}}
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
    pid = host.start("traefik", json.dumps(config), "--configFile", "traefik.json")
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
        [f"{scheme.upper()}, requests per second", *cells, f"{ratio:.2f}"],
        [f"{scheme.upper()}, 99th percentile", *(f"{p99:.1f} ms" for p99 in p99s), f"{min(p99s[1:]) / p99s[0]:.2f}"],
    ]


def with_workers(pid: int) -> list[str]:
    return [str(pid), *Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def paced_microseconds(host: Host, subject: Subject) -> float:
    """The CPU time for a request while the cores are mostly idle."""
    clocks = [(~int(pid) << 3) | 2 for pid in with_workers(subject.pid)]  # As from clock_getcpuclockid(3).
    before = sum(map(time.clock_gettime, clocks))
    output = run(*host.wrk(subject.url("http"), CONNECTIONS, SECONDS), "--script", host.work / "pace.lua")
    seconds = sum(map(time.clock_gettime, clocks)) - before
    requests = re.search(r"(\d+) requests in", output)
    if not requests or Load.parse(output).failures:
        sys.exit(f"{subject.name} did not answer all requests")
    return seconds * 1e6 / int(requests[1])


def paced(host: Host, subjects: list[Subject]) -> list[str]:
    (host.work / "pace.lua").write_text(PACE)
    rounds = [[paced_microseconds(host, subject) for subject in subjects] for _ in range(ROUNDS)]
    costs = [statistics.median(column) for column in zip(*rounds, strict=True)]
    return ["HTTP, CPU for a paced request", *(f"{cost:.0f} µs" for cost in costs), f"{min(costs[1:]) / costs[0]:.2f}"]


def kibibytes(pid: int | str, field: str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split(f"{field}:")[1].split()[0])


def resident_kibibytes(pid: int) -> int:
    """The RSS of a process and its workers. The files that they all map count once."""
    pids = with_workers(pid)
    files = [kibibytes(each, "RssFile") for each in pids]
    return sum(kibibytes(each, "VmRSS") for each in pids) - sum(files) + max(files)


def peak_megabytes(host: Host, subject: Subject, scheme: str) -> float:
    peak = 0
    command = host.wrk(subject.url(scheme), MANY_CONNECTIONS, MEMORY_SECONDS[scheme])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as wrk:
        while wrk.poll() is None:
            peak = max(peak, resident_kibibytes(subject.pid))
            time.sleep(0.1)
        load = Load.parse(wrk.communicate()[0])
    print(f"{scheme} {subject.name}, {MANY_CONNECTIONS} connections: {load}", file=sys.stderr)
    if load.failures or not load.rate:
        print(f"WARNING: {subject.name} did not serve all connections; its memory is understated", file=sys.stderr)
    return peak * 1024 / 1e6


def memory(host: Host, subjects: list[Subject], scheme: str) -> list[str]:
    peaks = [peak_megabytes(host, subject, scheme) for subject in subjects]
    name = f"{scheme.upper()}, peak RSS with {MANY_CONNECTIONS:,} busy connections"
    return [name, *(f"{peak:.1f} MB" for peak in peaks), f"{min(peaks[1:]) / peaks[0]:.2f}"]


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


def rate_limit_memory(host: Host) -> list[str]:
    """Uses a new proxy process, because memory that the earlier load freed would hide growth."""
    host.swarm("service", "rm", "backend", "sleeper")
    wait_until("the proxy has exited", lambda: host.proxy_pid() is None)
    host.swarm("update", "--trusted-proxies", "127.0.0.1/32")
    # With a period of an hour, no client's state expires during the run.
    route = f"host={HOSTS['http']},port=80,tls=off,rate-limit=1/h"
    host.swarm("service", "create", "--name", "limited", "--route", route, "--no-resolve-image", "bench-nginx:1")
    url = f"http://{HOSTS['http']}/"
    clients = (f"X-Forwarded-For: 2001:db8:{number:x}::1" for number in range(1 << 16))
    wait_until("the route is served", lambda: host.answers(url, "--header", next(clients)))
    first, second = next(clients), next(clients)
    if [host.answers(url, "--header", client) for client in (first, first, second)] != [True, False, True]:
        sys.exit("the rate limit does not count by X-Forwarded-For")
    pid = host.proxy_pid() or sys.exit("the proxy exited")
    script = host.work / "clients.lua"
    script.write_text(DISTINCT_CLIENTS)
    results = []
    for done, count in zip((0, *CLIENT_COUNTS), CLIENT_COUNTS, strict=False):
        # wrk has sent a few more requests than it has read responses, so each run starts beyond the last.
        span = (str(2 * done), str(done + count))
        output = run(*host.wrk(url, CONNECTIONS, 600), "--script", script, "--", *span)
        failed = re.search(r"failed (\d+)", output) or sys.exit(f"wrk did not finish:\n{output}")
        peak = kibibytes(pid, "VmHWM") * 1024 / 1e6
        results.append(f"{peak:.1f} MB after {count:,} clients ({int(failed[1]):,} rejected)")
    return results


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: proxy.py SWARM_BINARY")
    with ExitStack() as cleanup:
        host = start_host(Path(sys.argv[1]), CLUSTER, cleanup)
        subjects = [start_swarm(host, HOSTS, 80)]
        backend = f"{host.address}:{BACKEND_PORT}"
        subjects += [start(host, HOSTS, backend) for start in (start_nginx, start_haproxy, start_caddy, start_traefik)]
        urls = [subject.url(scheme) for subject in subjects for scheme in HOSTS]
        wait_until("all proxies answer", lambda: all(host.answers(url) for url in urls))

        rows = [row for scheme in HOSTS for row in compare(host, subjects, scheme)]
        rows.append(paced(host, subjects))
        rows += [memory(host, subjects, scheme) for scheme in HOSTS]
        print_row(["Measurement", *(subject.name for subject in subjects), "Ratio"])
        print("|---" * (len(subjects) + 2) + "|")
        for row in rows:
            print_row(row)
        times = first_requests(host)
        runs = ", ".join(f"{seconds:.2f}" for seconds in times)
        print(f"\nFirst request to a service scaled to zero: {statistics.median(times):.2f} s ({runs})", flush=True)
        print(f"Peak RSS with a rate limit: {', '.join(rate_limit_memory(host))}")


if __name__ == "__main__":
    main()
