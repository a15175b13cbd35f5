"""Types what a page says into a shell, and compares the output with the page."""

import os
import re
import subprocess
import time
from pathlib import Path

import yaml  # type: ignore[import-untyped]

from pages import Command, read, steps
from terminal import asks, run_at_terminal

COMMAND_SECONDS = 900
QUIET_SECONDS_MAX = 180
QUIET_CPU_SHARE = 0.5
STATUS_HAS_PROBLEMS = 2
# The one change to the pages' commands. The default image is pinned by a digest, which the local registry cannot have.
NEEDS_RESTIC = re.compile(r"swarm (backup target create|init --restore-from) ")
RESTIC = " --restic-image restic/restic:0.18.1"


class Failure(Exception):
    pass


def merged(old: object, new: object) -> object:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: merged(old.get(key), value) for key, value in new.items()}
    return new


def cpu_seconds() -> dict[str, float]:
    """The CPU time that each server has used."""
    used = {}
    for file in Path(os.environ["WORLD"]).glob("host?.pid"):
        fields = Path("/proc", file.read_text().strip(), "stat").read_text().rpartition(")")[2].split()
        used[file.stem] = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return used


def wait_until_quiet() -> None:
    """Emulation stretches a backup or a copy of an image from seconds to minutes, but no timeout grows with it."""
    began = time.monotonic()
    while (waited := time.monotonic() - began) < QUIET_SECONDS_MAX:
        before = cpu_seconds()
        time.sleep(1)
        if all(used - before[host] < QUIET_CPU_SHARE for host, used in cpu_seconds().items()):
            break
    if waited > 5:
        print(f"[the servers were busy for {waited:.0f} s]", flush=True)


class Reader:
    def __init__(self) -> None:
        self.outdated: list[str] = []
        # The working directory and the variables, which each command leaves to the next.
        self.state = Path(os.environ["WORLD"], "shell")
        self.state.touch()

    def attempt(self, line: str, at_terminal: bool = False) -> subprocess.CompletedProcess[str]:
        script = f". {self.state}; cd \"$PWD\"; trap 'export -p > {self.state}' EXIT\n{line}"
        command = ["timeout", str(COMMAND_SECONDS), "bash", "-c", script]
        if at_terminal:
            return run_at_terminal(command)
        return subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, line: str, status: int = 0, at_terminal: bool = False) -> str:
        print(f"$ {line}", flush=True)
        began = time.monotonic()
        result = self.attempt(line, at_terminal)
        print(f"{result.stdout}[{time.monotonic() - began:.0f} s]", flush=True)
        if result.returncode != status:
            raise Failure(f"{line}: exited with {result.returncode} instead of {status}")
        return result.stdout

    def wait_for(self, line: str, pattern: str, seconds: float = 180) -> None:
        """For the places where a page says to wait, or where a failure has yet to be noticed."""
        began = time.monotonic()
        while not re.search(pattern, output := self.attempt(line).stdout):
            if time.monotonic() > began + seconds:
                raise Failure(f"{line}: no {pattern!r} within {seconds} s:\n{output}")
            time.sleep(3)
        print(f"[{line}: {pattern!r} after {time.monotonic() - began:.0f} s]", flush=True)

    def follow(self, page: str, *headings: str) -> None:
        for heading in headings:
            print(f"\n== {page}: {heading}", flush=True)
            for step in steps(read(page), heading):
                if isinstance(step, Command):
                    self.outdated += [f"{page}.md, {step.line}: {line}" for line in step.missing_from(self.type(step))]
                else:
                    self.edit_compose_file(step.text)

    def type(self, command: Command) -> str:
        shows_problems = any(line.startswith("SEVERITY") for line in command.shown)
        line = command.line + (RESTIC if NEEDS_RESTIC.match(command.line) else "")
        wait_until_quiet()
        return self.run(line, STATUS_HAS_PROBLEMS if shows_problems else 0, asks(command.shown))

    def edit_compose_file(self, text: str) -> None:
        file = Path(self.attempt("pwd").stdout.strip(), "compose.yaml")
        if file.exists():
            text = yaml.safe_dump(merged(yaml.safe_load(file.read_text()), yaml.safe_load(text)), sort_keys=False)
        file.write_text(text)
