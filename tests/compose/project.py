"""One project on one side: its git checkout, its compose file and its containers."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

from backend import Backend
from container import Container, until
from harness.engine import Json, ProbeError, filters
from journal import Journal

# What a project yields: named observations.
Seen = Iterator[tuple[str, object]]
COMMAND_TIMEOUT = 180
LABEL = "com.docker.compose"


class Project:
    def __init__(self, backend: Backend, directory: Path, name: str, log: TextIO) -> None:
        self.backend, self.engine, self.log = backend, backend.engine, log
        self.name = name.replace(".", "-").replace("_", "-")
        self.journal = Journal(self.name)
        self.services: dict[str, Json] = {}
        # The other top-level keys of the file.
        self.top: dict[str, Json] = {}
        self.deployed = False
        self.checkout = directory / "projects" / self.name
        self.checkout.mkdir(parents=True)
        self.shell("git init --quiet")

    def command(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"FROM_SHELL": "shell"}
        done = subprocess.run(
            words, cwd=self.checkout, env=environment, capture_output=True, text=True, timeout=COMMAND_TIMEOUT
        )
        self.log.write(f"$ {' '.join(words)}\n{done.stdout}{done.stderr}status {done.returncode}\n")
        if check and done.returncode != 0:
            raise ProbeError(f"status {done.returncode}: {done.stderr[-400:].strip()}")
        return done

    def shell(self, script: str) -> str:
        """Runs a script in the checkout."""
        return self.command("sh", "-ec", script).stdout.strip()

    def service(self, name: str, image: str = "app", env: dict[str, Json] | None = None, **keys: Json) -> None:
        """Defines a service. `image` is one of app.py."""
        environment = {"JOURNAL": self.journal.url, "SERVICE": name, **(env or {})}
        self.services[name] = {"image": f"{self.backend.registry}/{image}:1", "environment": environment, **keys}

    def change(self, *services: str) -> None:
        """Edits services so that the next deploy replaces their containers."""
        for environment in (self.services[name]["environment"] for name in services):
            environment["VERSION"] = environment.get("VERSION", 1) + 1

    def deploy(self, check: bool = False, prune: bool = False) -> bool:
        """Commits the checkout and deploys it. Returns whether the command succeeded."""
        (self.checkout / "compose.yaml").write_text(json.dumps({"services": self.services, **self.top}, indent=1))
        self.shell("git add --all; git -c user.name=test -c user.email=test@example.test commit --allow-empty -qm edit")
        self.deployed = True
        return self.command(*self.backend.up(self.checkout, prune), check=check).returncode == 0

    def up(self, *starting: str) -> list[str]:
        """Deploys, waits for a start of each named service (by default, of all), and takes the journal's entries."""
        self.deploy(check=True)
        return self.journal.take(*(f"{name} start" for name in starting or self.services))

    def down(self) -> list[str]:
        """Removes the project, and takes the journal's entries."""
        if self.deployed:
            self.deployed = False
            self.command(*self.backend.down(self.name))
            until("the containers to stop", lambda: not self.listing())
        return self.journal.take()

    def crash(self, service: str) -> list[str]:
        """Kills a service's first container, waits for its restart, and takes the journal's entries."""
        self[service].crash()
        return self.journal.take(f"{service} start")

    def listing(self, service: str = "") -> list[Json]:
        """The running containers, in the order of their replica numbers."""
        found = self.engine.get("/containers/json?" + filters(label=f"{LABEL}.project={self.name}", status="running"))
        wanted = (item for item in found if service in ("", item["Labels"][f"{LABEL}.service"]))
        return sorted(wanted, key=lambda item: item["Names"])

    def log_containers(self) -> None:
        for item in self.engine.get("/containers/json?all=1&" + filters(label=f"{LABEL}.project={self.name}")):
            done = self.engine.try_docker(f"logs --tail 20 {item['Id']}")
            self.log.write(f"{item['Names'][0]}: {item['Status']}\n{done.stdout}{done.stderr}")

    def running(self) -> list[str]:
        return sorted(item["Labels"][f"{LABEL}.service"] for item in self.listing())

    def replicas(self, service: str, count: int) -> list[Container]:
        until(f"{count} containers of {service}", lambda: len(self.listing(service)) == count)
        return [Container(self.engine, item["Id"]) for item in self.listing(service)]

    def __getitem__(self, service: str) -> Container:
        return self.replicas(service, self.services[service].get("scale", 1))[0]
