"""What can be observed in and about one container, through the Docker API."""

import os
import re
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass

from harness.engine import TIMEOUT, Engine, Json, ProbeError

# How long to wait before concluding that something does not happen, in seconds.
QUIET = 10
POLL_INTERVAL = 0.5


def soon(condition: Callable[[], object], seconds: float = QUIET) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_INTERVAL)
    return True


def until(what: str, condition: Callable[[], object]) -> None:
    if not soon(condition, TIMEOUT):
        raise ProbeError(f"timed out waiting for {what}")


@dataclass(frozen=True)
class Container:
    engine: Engine
    id: str

    def inspect(self) -> Json:
        return self.engine.get(f"/containers/{self.id}/json")

    def sh(self, script: str) -> str:
        """The output of a script that must succeed."""
        return "\n".join(self.engine.exec(self.id, script))

    def can(self, script: str) -> bool:
        status = self.sh(f"({script}) >/dev/null 2>&1 && echo 0 || echo $?")
        if status == "127":
            raise ProbeError(f"{script}: command not found")
        return status == "0"

    def stat(self, paths: str) -> dict[str, dict[str, str]]:
        """By base name."""
        rows = map(str.split, self.sh(f"stat -c '%n %A %u:%g' {paths}").splitlines())
        return {path.rpartition("/")[2]: {"mode": mode, "owner": owner} for path, mode, owner in rows}

    def environment(self) -> dict[str, str]:
        """Of PID 1, without the hostname."""
        pairs = (item.partition("=") for item in self.sh("cat /proc/1/environ").split("\0") if item)
        return {name: value for name, _, value in pairs if name != "HOSTNAME"}

    def addresses(self) -> list[str]:
        return re.findall(r"inet (?!127\.)([\d.]+)", self.sh("ip -4 -o address"))

    def resolve(self, name: str) -> list[str]:
        return sorted(re.findall(r"^Address: ([\d.]+)$", self.sh(f"nslookup -type=a {name}. || true"), re.MULTILINE))

    def reaches(self, host: str) -> bool:
        return soon(lambda: self.can(f"timeout 2 wget -qO- http://{host}/cgi-bin/service"), QUIET / 2)

    def fetch(self, host: str, page: str = "service") -> str:
        """A page of app.py from a server that must respond."""
        self.reaches(host)
        return self.sh(f"timeout {QUIET} wget -qO- http://{host}/cgi-bin/{page}")

    def wait_for_health(self, status: str) -> None:
        until(status, lambda: self.inspect()["State"]["Health"]["Status"] == status)

    def crash(self) -> None:
        self.send(signal.SIGKILL)

    def exit_with_zero(self) -> None:
        self.send(signal.SIGUSR2)

    def send(self, number: signal.Signals) -> None:
        """Signals PID 1 directly, because Docker does not restart what `docker kill` has ended."""
        pid = self.engine.pid(self.id)
        if pid <= 1:
            raise ProbeError(f"container {self.id} is not running")
        os.kill(pid, number)
