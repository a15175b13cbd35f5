"""Standard streams, logs and events."""

import json
import time

from harness.engine import Engine, filters
from harness.images import REGISTRY
from harness.probe import exclusive, probe


@probe
def long_line(engine: Engine) -> object:
    path = engine.finish("head -c 40000 /dev/zero | tr '\\0' x; echo; printf end")
    data = b"".join(data for _, data in engine.call("GET", f"{path}/logs?stdout=1").frames())
    return [len(line) for line in data.split(b"\n")]


@probe
def separate_streams(engine: Engine) -> object:
    path = engine.finish("echo out; echo err >&2")
    return sorted((n, data.decode()) for n, data in engine.call("GET", f"{path}/logs?stdout=1&stderr=1").frames())


@probe
def stdin(engine: Engine) -> object:
    return engine.docker("run --rm -i --network none IMAGE wc -c", stdin="x" * 200_000)


@probe
def container_events(engine: Engine) -> object:
    actions: list[str] = []
    with engine.open("GET", f"/events?since={int(time.time())}&{filters(container=engine.name)}") as events:
        path = engine.start()
        for step in ("pause", "unpause", "kill", "wait"):
            engine.post(f"{path}/{step}")
        engine.call("GET", f"{path}/archive?path=/etc/passwd")
        engine.call("DELETE", path)
        while "destroy" not in actions:
            actions.append(json.loads(events.readline())["Action"])
    # Docker sometimes emits `pause` and `unpause` twice.
    return sorted(set(actions))


@exclusive
def other_events(engine: Engine) -> object:
    since = time.time()
    image = f"{REGISTRY}/remote:1"
    for line in (
        f"pull {image}",
        f"tag {image} NAME",
        "network create -d bridge NAME",
        "volume create NAME",
        "run --rm --network NAME -v NAME:/v NAME true",
        "network rm NAME",
        "volume rm NAME",
        f"rmi NAME {image}",
    ):
        engine.docker(line)
    lines = engine.call("GET", f"/events?since={since:.6f}&until={time.time():.6f}").body.splitlines()
    seen = [(event["Type"], event["Action"]) for event in map(json.loads, lines)]
    return {kind: sorted(action for of, action in seen if of == kind) for kind in ("image", "network", "volume")}


@probe
def terminal_logs(engine: Engine) -> object:
    response = engine.call("GET", engine.finish("echo out; echo err >&2", Tty=True) + "/logs?stdout=1&stderr=1")
    return [response.headers["Content-Type"], response.body.decode()]


@probe
def tail_and_timestamps(engine: Engine) -> object:
    response = engine.call("GET", engine.finish("seq 5") + "/logs?stdout=1&tail=2&timestamps=1")
    return [response.headers["Content-Type"], *(data.decode() for _, data in response.frames())]


@probe
def service_logs(engine: Engine) -> object:
    engine.service("--restart-condition none IMAGE echo hello")
    engine.tasks("complete")
    return engine.docker("service logs --no-trunc NAME")
