"""Releases of a project under numbered requests, and what the cluster must make of them."""

import json
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import datetime
from http.client import HTTPConnection, HTTPException
from typing import Any

from harness.cluster import NAME
from harness.deployment import Deployment
from harness.process import check, check_equal, run, wait_for

# From the failure until all services run the last good revision.
RETURN_SECONDS = 15
# In place of the default of two minutes, for a port that never opens.
TIMEOUT = "--timeout=10s"
STEPS = ("deployed", "crashed", "rolling back")
ROUTE_HOST = "release.test"

Service = dict[str, Any]


@dataclass(frozen=True)
class Application:
    """The service that answers a project's requests."""

    service: str
    image: str
    port: int
    # It is updated stop-first behind the project's own proxy, which holds no requests. So they take a route of ours.
    needs_route: bool = False


APPLICATIONS = {
    "wordpress": Application("wordpress", "projects/wordpress:1", 80),
    "django": Application("web", "projects/django:1", 8000),
    "rabbitmq": Application("broker", "projects/rabbitmq:1", 15672),
    "isso": Application("comments", "projects/isso:1", 8080, needs_route=True),
}


@dataclass(frozen=True)
class Fault:
    # Which service breaks. `None` is the application.
    service: str | None
    # Its settings, given the command that the application normally runs.
    settings: Callable[[list[str]], Service]
    # Patterns of what the deploy must say.
    causes: tuple[str, ...]
    options: tuple[str, ...] = ()


def script(text: str) -> Service:
    return {"entrypoint": ["sh", "-c", text], "command": ["sh"]}


CRASH = "echo no module named tickets >&2; exit 3"
CRASHED = (r"exit \(3\)", "no module named tickets")
# A health check has a limit of its own, which `TIMEOUT` does not shorten.
DEAF = {**script("exec sleep 9999"), "init": True, "healthcheck": {"interval": "2s"}}
FAULTS = {
    "crash at the start": Fault(None, lambda _: script(CRASH), CRASHED),
    "crash after 3 s": Fault(
        None, lambda command: {"entrypoint": ["timeout", "--signal=KILL", "3"], "command": command}, (r"exit \(137\)",)
    ),
    "closed port": Fault(None, lambda _: DEAF, ("not ready|unhealthy",), (TIMEOUT,)),
    "missing image": Fault(None, lambda _: {"image": "projects/missing:1", "pull_policy": "never"}, ("missing:1",)),
    "failed migration": Fault("migrate", lambda _: script(CRASH), CRASHED),
    "broken worker": Fault("worker", lambda _: {**script(f"sleep 2; {CRASH}"), "restart": "always"}, CRASHED),
}


class Releases:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment, self.cluster, self.project = deployment, deployment.cluster, deployment.project
        self.application = APPLICATIONS[self.project.name]
        self.override = deployment.checkout / "release.yaml"
        self.number = 0
        deployment.install()
        deployment.files.append(self.override)
        self.write_release({})
        deployment.deploy()
        deployment.write()

    def write_release(self, broken: dict[str, Service]) -> None:
        """Changes a variable of the application, and of each service that shares its image."""
        self.number += 1
        application = self.application
        shared = ("web", "worker", "migrate") if self.project.name == "django" else (application.service,)
        services: dict[str, Service] = {name: {"environment": {"BUILD": str(self.number)}} for name in shared}
        own = services[application.service]
        if application.needs_route:
            own["x-routes"] = [{"host": ROUTE_HOST, "port": application.port, "tls": "off"}]
            # A route adds a network, and Traefik may choose any of a container's networks.
            own["labels"] = {"traefik.docker.network": f"{self.project.name}_default"}
        for name, settings in broken.items():
            services.setdefault(name, {"image": application.image}).update(settings)
        if "migrate" in broken:
            own["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        self.override.write_text(json.dumps({"services": services}))

    def succeed(self) -> int:
        """Returns the number of requests, none of which was lost."""
        self.write_release({})
        with self.requests() as results:
            self.deployment.deploy()
        check_equal("lost requests", {number: error for number, error in enumerate(results) if error}, {})
        check_equal("the outcome", self.revisions()[0]["Outcome"], "good")
        self.deployment.verify()
        return len(results)

    def fail(self, fault: Fault, kill: tuple[str, str] | None = None) -> float:
        """Returns the seconds from the failure until all services ran the last good revision again."""
        good, last = self.specs(), self.revisions()[0]["Revision"]
        name = fault.service or self.application.service
        self.write_release({name: fault.settings(self.command())})
        began = time.time()
        command = [str(self.cluster.binary), "-H", f"unix://{self.cluster.socket}", "deploy", *fault.options]
        command += [f"--file={file}" for file in self.deployment.files]
        with self.requests(), subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as client:
            try:
                revive = self.kill_at(*kill, client, last, began) if kill else None
                wait_for("a verdict", lambda: client.poll() == 1 or self.revisions()[0]["Revision"] > last + 1, 180)
                failed = self.failure_time(began, last)
                wait_for("the last good revision", lambda: self.runs(good), 120)
                seconds = time.time() - failed
                if revive:
                    revive()
                said = client.communicate(timeout=180)[0].decode()
            finally:
                client.kill()
        with (self.cluster.work / "commands.log").open("a") as log:
            print("$", *command[3:], f"\n{said}", file=log)
        check(seconds <= RETURN_SECONDS, f"the services returned {seconds:.1f} s after the failure:\n{said}")
        if not kill or kill[0] != "client":
            check_equal(f"the exit status after:\n{said}\n", client.returncode, 1)
            # The leader's host may have the database, and then the migration fails before the worker starts.
            is_cut_off = kill == ("leader", "deployed") and "migrate: a new task has ended" in said
            for words in ("OperationalError",) if is_cut_off else (name, *fault.causes):
                check(re.search(words, said) is not None, f"the deploy does not say {words!r}:\n{said}")
        wait_for("the rollback to be good", lambda: self.revisions()[0]["Outcome"] == "good", 120)
        self.deployment.verify()
        return seconds

    def kill_at(
        self, victim: str, step: str, client: subprocess.Popen[bytes], last: int, began: float
    ) -> Callable[[], object] | None:
        """Returns what starts the victim again."""
        reached = {
            "deployed": lambda: self.revisions()[0]["Revision"] > last,
            "crashed": lambda: self.crashes(began),
            "rolling back": lambda: self.revisions()[0]["Revision"] > last + 1,
        }
        wait_for(step, reached[step], 120)
        if victim == "client":
            client.kill()
            return None
        leader = next(node for node in self.get("/nodes") if node["ManagerStatus"].get("Leader"))
        host = leader["Description"]["Hostname"].removeprefix(f"{NAME}-")
        run(self.cluster.binary, "dev", "kill", "--name", NAME, host)
        # Its containers keep running, but only its daemon can replace them.
        restart = threading.Timer(3, run, (self.cluster.binary, "dev", "start", "--name", NAME, host))
        restart.start()
        return restart.join

    def get(self, path: str) -> Any:
        """Asks each manager in turn until one answers."""

        def ask() -> list[Any] | None:
            for host in self.cluster.live:
                with closing(HTTPConnection("localhost")) as connection:
                    connection.sock = socket.socket(socket.AF_UNIX)
                    try:
                        connection.sock.connect(host["Socket"])
                        connection.request("GET", path)
                        response = connection.getresponse()
                        if response.status == 200:
                            return [json.load(response)]
                    except (OSError, HTTPException):
                        continue
            return None

        return wait_for(f"a response to {path}", ask)[0]

    def revisions(self) -> list[dict[str, Any]]:
        return list(self.get(f"/stacks/{self.project.name}?brief=1")["Revisions"])

    def specs(self) -> dict[str, Any]:
        return {service["ID"]: service["Spec"]["TaskTemplate"]["ContainerSpec"] for service in self.get("/services")}

    def command(self) -> list[str]:
        container = json.loads(self.cluster.swarm("inspect", f"{self.project.name}-{self.application.service}-1"))[0]
        return [word.replace("$", "$$") for word in (container["Path"], *container["Args"])]

    def crashes(self, since: float) -> list[float]:
        failed = [task["Status"] for task in self.get("/tasks") if task["Status"]["State"] in ("failed", "rejected")]
        times = [datetime.fromisoformat(status["Timestamp"]).timestamp() for status in failed]
        return [moment for moment in times if moment > since]

    def failure_time(self, began: float, last: int) -> float:
        """When the first task failed, or else when the cluster gave up or refused the deploy."""
        rollbacks = [revision for revision in self.revisions() if revision["Revision"] > last + 1]
        written = [datetime.fromisoformat(revision["WrittenAt"]).timestamp() for revision in rollbacks]
        return min([*self.crashes(began), *written, time.time()])

    def runs(self, good: dict[str, Any]) -> bool:
        """Whether each server has a container, and all containers are of these specs."""
        tasks = [task for task in self.get("/tasks") if task["Status"]["State"] in ("starting", "running")]
        are_good = all(task["Spec"]["ContainerSpec"] == good.get(task["ServiceID"]) for task in tasks)
        return self.specs() == good and are_good and len(tasks) == len(self.project.servers)

    @contextmanager
    def requests(self) -> Iterator[list[str]]:
        """Sends ten requests a second to the hosts in turn. The list has the error of each, or an empty string."""
        results: list[str] = []
        is_over = threading.Event()
        is_routed = self.application.needs_route
        headers = {**self.project.headers, **({"Host": ROUTE_HOST} if is_routed else {})}

        def send() -> None:
            while not is_over.wait(0.1):
                host = self.cluster.addresses[len(results) % len(self.cluster.addresses)]
                with closing(HTTPConnection(host, 80 if is_routed else self.project.port, timeout=60)) as connection:
                    try:
                        connection.request("GET", f"{self.project.ready_path}?n={len(results)}", headers=headers)
                        response = connection.getresponse()
                        response.read()
                        results.append("" if response.status == 200 else f"status {response.status}")
                    except (OSError, HTTPException) as error:
                        results.append(repr(error))

        sender = threading.Thread(target=send)
        sender.start()
        try:
            yield results
        finally:
            is_over.set()
            sender.join()
