"""One script of everyday commands, under `docker compose` and under `swarm compose`."""

import json
import shlex

from app import HEALTH
from catalogue import project
from project import Project, Seen

# A line's output is compared if it ends in a pipe or prints a container's. The others write only progress.
SCRIPT = """
C config --quiet
C config --services | sort
C --profile tools config --services | sort
C ps --quiet | wc -l
C pull --quiet >&2
C build >&2
C run --rm --no-deps db sh -c 'echo first > /data/rows'
C run --rm tool
C run --rm -e WHO=me -w /tmp -u 7 web sh -c 'echo $WHO $PWD $(id -u)'
C run --rm --entrypoint 'echo one' web two
C run --rm web sh -c 'exit 3'
echo piped | C run --rm -T web cat
C run --rm nothing
C exec web true
C up -d >&2
C up -d >&2
C ps --services | sort
C ps --all --format '{{.Name}} {{.State}}' | sort
C ls --quiet | grep commands
C exec db cat /data/rows
echo second | C exec -T db sh -c 'cat >> /data/rows'
C exec -e WHO=me -w /tmp -u 7 web sh -c 'echo $WHO $PWD $(id -u)'
C exec web sh -c 'exit 4'
C logs --no-log-prefix migrate | sort -u
C logs --tail 1 db | grep -c migrated
C logs nothing
C cp compose.yaml web:/tmp/copy && C exec web ls /tmp/copy
C cp db:/data/rows rows && cat rows
C restart web >&2
C stop web >&2
C ps --status running --services | sort
C start web >&2
C stop >&2
C start >&2
C up -d --force-recreate --no-deps web >&2
C up -d --scale web=2 web >&2
C exec --index 2 web echo second replica
RELEASE=2 C run --rm --no-deps web sh -c 'echo $RELEASE'
RELEASE=2 C up -d --no-recreate --no-deps db >&2
C up tool | grep -c second
C --profile tools down >&2
C up -d db >&2 && C exec db cat /data/rows
C down -v >&2
C down -v $YES >&2
C up -d db >&2 && C exec db ls /data /uploads
C down >&2
"""


@project
def everyday(p: Project) -> Seen:
    release, healthy = {"RELEASE": "${RELEASE:-1}"}, {"db": {"condition": "service_healthy"}}
    p.service("db", env=release, volumes=["data:/data", "./uploads:/uploads"], healthcheck=HEALTH)
    p.service("migrate", command=["sh", "-c", "echo migrated >&2"], depends_on=healthy)
    p.service("web", env=release, depends_on={"migrate": {"condition": "service_completed_successfully"}, **healthy})
    tool = ["sh", "-c", "cat /data/rows; touch /uploads/kept"]
    p.service("tool", command=tool, profiles=["tools"], volumes=p.services["db"]["volumes"])
    (p.checkout / "compose.yaml").write_text(json.dumps({"services": p.services, "volumes": {"data": {}}}))
    compose, yes = p.backend.compose()
    p.deployed = True
    for number, line in enumerate(SCRIPT.strip().splitlines(), 1):
        before = {p.engine.pid(item["Id"]) for item in p.listing()}
        done = p.command(
            "bash", "-o", "pipefail", "-c", f'C() {{ {shlex.join(compose)} "$@"; }}; YES={yes}; {line}', check=False
        )
        kept = len(before & {p.engine.pid(item["Id"]) for item in p.listing()})
        yield (
            f"line {number}",
            {"status": done.returncode, "output": done.stdout, "running": " ".join(p.running()), "kept": kept},
        )
