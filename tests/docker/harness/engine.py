"""What a probe uses to talk to an engine: the API and the docker CLI."""

import ctypes
import hashlib
import http.client
import json
import re
import shlex
import socket
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote

from .images import IMAGE

T = TypeVar("T")
Json = Any

# The newest version that every Docker 28 serves.
API_VERSION = "1.48"
TIMEOUT = 90
CLONE_NEWNET = 0x40000000


class ProbeError(Exception):
    """A step that had to succeed failed."""


def wait(what: str, condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise ProbeError(f"timed out waiting for {what}")
        time.sleep(0.1)
    return value


def cgroup_of(directory: Path) -> str:
    """The cgroup that swarm derives from its data directory. Docker is told to use the same name."""
    return "swarm-" + hashlib.sha256(bytes(directory / "data")).hexdigest()[:6]


def filters(**wanted: str) -> str:
    return "filters=" + quote(json.dumps({key.replace("_", "-"): [value] for key, value in wanted.items()}))


def pick(value: Json, keys: str) -> dict[str, Json]:
    return {key: value[key] for key in keys.split() if key in value}


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Json:
        return json.loads(self.body) if self.body.strip() else None

    def outcome(self, phrase: str = "") -> object:
        """The status and, for an error, whether its message has the phrase that clients look for."""
        if self.status < 400:
            return self.status
        message = self.json()["message"]
        return f"{self.status} {phrase if message and phrase in message else message}".strip()

    def frames(self) -> list[tuple[int, bytes]]:
        """Splits a multiplexed stream into (stream number, payload)."""
        frames, rest = [], self.body
        while rest:
            end = 8 + int.from_bytes(rest[4:8])
            frames.append((rest[0], rest[8:end]))
            rest = rest[end:]
        return frames


class Engine:
    """One probe's handle on a daemon. `name` is unique to the probe, for the objects that it creates."""

    def __init__(self, directory: Path, name: str) -> None:
        self.directory = directory
        self.name = name.replace(".", "-").replace("_", "-")
        self.socket = directory / "api.sock"
        self.cgroup = cgroup_of(directory)

    def open(self, method: str, path: str, body: object = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(TIMEOUT)
        connection.sock.connect(str(self.socket))
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        target = path if path.startswith("/v1.") else f"/v{API_VERSION}{path}"
        connection.request(method, target, data, {"Content-Type": "application/json"})
        return connection.getresponse()

    def request(self, method: str, path: str, body: object = None) -> Response:
        with self.open(method, path, body) as response:
            return Response(response.status, response.headers, response.read())

    def call(self, method: str, path: str, body: object = None) -> Response:
        """A request that must succeed."""
        response = self.request(method, path, body)
        if response.status >= 400:
            raise ProbeError(f"{method} {path}: {response.status} {response.body.decode().strip()}")
        return response

    def get(self, path: str) -> Json:
        return self.call("GET", path).json()

    def post(self, path: str, body: object = None) -> Json:
        return self.call("POST", path, body).json()

    def try_docker(self, line: str, *more: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs the docker CLI. In `line`, NAME stands for this probe's name and IMAGE for the base image."""
        words = shlex.split(re.sub(r"\bNAME\b", self.name, line).replace("IMAGE", IMAGE))
        command = ["docker", "-H", f"unix://{self.socket}", *words, *more]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)

    def docker(self, line: str, *more: str, stdin: str = "") -> str:
        done = self.try_docker(line, *more, stdin=stdin)
        if done.returncode != 0:
            raise ProbeError(f"docker {line}: status {done.returncode}: {done.stdout}{done.stderr}".strip())
        return done.stdout.rstrip("\n")

    def create(self, script: str = "exec sleep 1000", **config: object) -> str:
        """Creates a container without a network, and returns its API path."""
        body = {"Image": IMAGE, "Cmd": ["sh", "-c", script], "HostConfig": {"NetworkMode": "none"}, **config}
        self.post(f"/containers/create?name={self.name}", body)
        return f"/containers/{self.name}"

    def start(self, script: str = "exec sleep 1000", **config: object) -> str:
        path = self.create(script, **config)
        self.post(f"{path}/start")
        return path

    def finish(self, script: str, **config: object) -> str:
        path = self.start(script, **config)
        self.post(f"{path}/wait")
        return path

    def exec(self, container: str, script: str, **config: object) -> list[str]:
        """The output lines of a script that must succeed in a running container."""
        body = {"Cmd": ["sh", "-ec", f"exec 2>&1; {script}"], "AttachStdout": True, "AttachStderr": True, **config}
        path = "/exec/" + self.post(f"/containers/{container}/exec", body)["Id"]
        output = b"".join(data for _, data in self.call("POST", f"{path}/start", {}).frames()).decode()
        wait("the exec to end", lambda: not self.get(f"{path}/json")["Running"])
        if self.get(f"{path}/json")["ExitCode"] != 0:
            raise ProbeError(f"{script}: {output}")
        return output.splitlines()

    def service(self, options: str, *command: str) -> str:
        """Creates a service from the words after `service create`, and returns its API path."""
        self.docker(f"service create --detach --no-resolve-image --name NAME {options}", *command)
        return f"/services/{self.name}"

    def tasks(self, state: str, count: int = 1, service: str = "") -> list[Json]:
        """Waits for `count` tasks in a state, and returns them by slot."""

        def reached() -> list[Json] | None:
            tasks = self.get(f"/tasks?{filters(service=service or self.name)}")
            found = [task for task in tasks if task["Status"]["State"] == state]
            if len(found) >= count:
                return sorted(found, key=lambda task: task.get("Slot", 0))
            for status in (task["Status"] for task in tasks):
                if status["State"] in {"failed", "rejected"} - {state}:
                    raise ProbeError(f"task {status['State']}: {status.get('Err')}")
            return None

        return wait(f"{count} {state} tasks", reached)

    def pid(self, container: str) -> int:
        return int(self.get(f"/containers/{container}/json")["State"]["Pid"])

    def socket_in(self, container: str, kind: socket.SocketKind) -> socket.socket:
        """A socket in the network namespace of a container."""

        def create() -> socket.socket:
            with Path(f"/proc/{self.pid(container)}/ns/net").open() as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                    raise OSError(ctypes.get_errno(), "setns")
            return socket.socket(socket.AF_INET, kind)

        with ThreadPoolExecutor(1) as thread:
            created = thread.submit(create).result()
        created.settimeout(20)
        return created


def container_of(task: Json) -> str:
    return str(task["Status"]["ContainerStatus"]["ContainerID"])
