"""Status codes, and the phrases in error messages that clients look for."""

from harness.engine import Engine
from harness.images import IMAGE, REGISTRY
from harness.probe import add, probe

REQUESTS: dict[str, tuple[str, object, str]] = {
    "no_container": ("GET /containers/absent/json", None, "No such container"),
    "no_image": ("GET /images/absent/json", None, "No such image"),
    "no_exec": ("GET /exec/absent/json", None, "No such exec instance"),
    "no_volume": ("GET /volumes/absent", None, "absent"),
    **{f"no_{kind}": (f"GET /{kind}s/absent", None, "not found") for kind in ("network", "service", "node", "secret")},
    "create_without_image": ("POST /containers/create", {"Image": "absent"}, "No such image"),
    "bad_name": ("POST /containers/create?name=a%20b", {"Image": IMAGE}, "Invalid container name"),
    "bad_json": ("POST /containers/create", b"{", ""),
    "bad_filter": ("GET /containers/json?filters=%7B%22x%22:%5B%22y%22%5D%7D", None, "invalid filter"),
    "new_version": ("GET /v1.99/info", None, "too new"),
    "pull_unknown": (f"POST /images/create?fromImage={REGISTRY}/absent&tag=1", None, ""),
    "pull_refused": ("POST /images/create?fromImage=127.0.0.1:1/absent&tag=1", None, ""),
    "second_init": ("POST /swarm/init", {"ListenAddr": "0.0.0.0:2377"}, "already part of a swarm"),
    "remove_bridge": ("DELETE /networks/bridge", None, "pre-defined"),
}


def send(line: str, body: object, phrase: str, engine: Engine) -> object:
    method, path = line.split()
    return engine.request(method, path, body).outcome(phrase)


for name, request in REQUESTS.items():
    add(f"errors.{name}", send, *request)


@probe
def wrong_state(engine: Engine) -> object:
    path = engine.create()
    steps = ["stop", "kill", "pause", "start", "start", "unpause", "pause", "pause", "unpause", "kill"]
    return [f"{step} {engine.request('POST', f'{path}/{step}').status}" for step in steps]


@probe
def exit_codes(engine: Engine) -> object:
    commands = ["absent", "/etc", "sh -c 'exit 7'"]
    return [engine.try_docker(f"run --rm --network none IMAGE {command}").returncode for command in commands]


@probe
def conflicts(engine: Engine) -> object:
    engine.docker("network create -d bridge NAME")
    engine.docker("run -d --name NAME --network NAME -v NAME:/v IMAGE")
    engine.docker("secret create NAME -", stdin="x")
    spec = engine.get(engine.service("--replicas 0 --secret NAME IMAGE"))["Spec"]
    name = engine.name
    attempts: dict[str, tuple[str, object, str]] = {
        "container_name": (f"POST /containers/create?name={name}", {"Image": IMAGE}, "is already in use"),
        "network_name": ("POST /networks/create", {"Name": name, "Driver": "bridge"}, "already exists"),
        "service_name": ("POST /services/create", spec, ""),
        "secret_name": ("POST /secrets/create", {"Name": name, "Data": "eA=="}, ""),
        "running_container": (f"DELETE /containers/{name}", None, "running"),
        "volume_in_use": (f"DELETE /volumes/{name}", None, "in use"),
        "network_in_use": (f"DELETE /networks/{name}", None, "active endpoints"),
        "secret_in_use": (f"DELETE /secrets/{name}", None, "in use"),
        "old_version": (f"POST /services/{name}/update?version=1", spec, "update out of sequence"),
    }
    return {key: send(*attempt, engine) for key, attempt in attempts.items()}
