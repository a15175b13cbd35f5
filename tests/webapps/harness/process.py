"""Commands, background programs and assertions."""

import json
import os
import subprocess
import sysconfig
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

TOOLS = Path(__file__).resolve().parents[3] / "target/tools/webapps"
NODE = TOOLS / "conda/env/bin/node"
SCRIPTS = TOOLS / "programs/node"

T = TypeVar("T")


class Failure(Exception):
    pass


def check(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


def check_equal(what: str, actual: object, expected: object) -> None:
    check(actual == expected, f"{what}: expected {expected!r}, got {actual!r}")


def wait_for(what: str, probe: Callable[[], T | None], timeout: float = 60) -> T:
    deadline = time.monotonic() + timeout
    while not (result := probe()):
        check(time.monotonic() < deadline, f"timed out after {timeout} s waiting for {what}")
        time.sleep(0.2)
    return result


def run(
    *command: str | Path, environment: dict[str, str] | None = None, status: int = 0
) -> subprocess.CompletedProcess[str]:
    variables = {**os.environ, **(environment or {})}
    result = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, env=variables)
    check(
        result.returncode == status,
        f"{' '.join(map(str, command))} exited with {result.returncode}:\n{result.stdout}{result.stderr}",
    )
    return result


class Process:
    """A program whose output goes to `log`. It is killed at the end of a `with` block."""

    def __init__(self, log: Path, *command: str | Path, environment: dict[str, str] | None = None) -> None:
        self.log = log
        debian = TOOLS / "debian/usr"
        variables = {
            "PATH": f"{debian}/sbin:{debian}/bin",
            "LD_LIBRARY_PATH": f"{debian}/lib/{sysconfig.get_config_var('MULTIARCH')}",
            **(environment or {}),
        }
        with log.open("w") as output:
            self.child = subprocess.Popen(
                command, cwd=log.parent, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )

    def __enter__(self) -> "Process":
        return self

    def __exit__(self, *_: object) -> None:
        self.child.kill()
        self.child.wait()

    def output(self) -> str:
        text = self.log.read_text()
        check(self.child.poll() is None, f"{self.log.stem} exited with {self.child.returncode}:\n{text[-2000:]}")
        return text

    def events(self, kind: str) -> list[dict[str, Any]]:
        """The complete lines of JSON whose `event` is `kind`."""
        events = (json.loads(line) for line in self.output().split("\n")[:-1] if line.startswith("{"))
        return [event for event in events if event["event"] == kind]
