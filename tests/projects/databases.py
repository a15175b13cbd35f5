"""Takes real PostgreSQL, MariaDB and MySQL servers through their recipes: dumps, verified backups and major upgrades.

usage: scripts/isolate.sh python3 -B tests/projects/databases.py SWARM_BINARY [STEP]...
Run it as root, after `tests/projects/setup.sh databases`.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection
from itertools import product

from harness.deployment import eventually
from harness.images import ARCHIVES, database_instructions
from harness.power import PoweredCluster
from harness.process import check, check_equal
from harness.standby import test_cluster

ROWS = 1000
PASSWORD = "not-for-any-log"
STEPS_OF_AN_UPGRADE = ("queued", "downloading", "stopping", "installing")


@dataclass(frozen=True)
class Engine:
    name: str
    # By tag, oldest first: the root file system, and the version that its image names.
    images: dict[str, tuple[str, str]]
    environment: dict[str, str]
    query_options: tuple[str, ...]
    # It exits unless its first connection succeeds.
    client: str
    fill: str
    # A query for the path of the table's file in the volume.
    table_file: str

    def directory(self, tag: str) -> str:
        if self.name != "postgres":
            return "/var/lib/mysql"
        return "/var/lib/postgresql" if int(tag) >= 18 else "/var/lib/postgresql/data"


POSTGRES = Engine(
    "postgres",
    {"15": ("postgres", "15"), "17": ("postgres17", "17"), "18": ("postgres18", "18")},
    {"POSTGRES_USER": "Shop", "POSTGRES_PASSWORD_FILE": "/run/secrets/password"},
    ("-Atc",),
    f"PGPASSWORD={PASSWORD} psql -h db -U Shop -c 'SELECT 1'",
    f"INSERT INTO orders SELECT n, repeat('x', 500) FROM generate_series(1, {ROWS}) n; CHECKPOINT",
    "SELECT pg_relation_filepath('orders')",
)
MARIADB = Engine(
    "mariadb",
    {"10.11": ("mariadb", "10.11.0"), "11.8": ("mariadb11", "11.8.0")},
    {
        "MYSQL_ROOT_PASSWORD_FILE": "/run/secrets/password",
        "MYSQL_DATABASE": "shop",
        "MYSQL_USER": "shop",
        "MYSQL_PASSWORD": PASSWORD,
    },
    ("-Ne",),
    f"$$(command -v mariadb || command -v mysql) -h db -u shop -p{PASSWORD} -e 'SELECT 1'",
    f"""INSERT INTO orders WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
        SELECT i, repeat('x', 500) FROM n; FLUSH TABLES orders FOR EXPORT""",
    "SELECT 'shop/orders.ibd'",
)
MYSQL = Engine(**{**vars(MARIADB), "name": "mysql", "images": {"8.4": ("mysql", "8.4.0")}})


class Site:
    """A project with one database and one client of it, on the cluster's only worker."""

    def __init__(self, cluster: PoweredCluster, engine: Engine, name: str) -> None:
        self.cluster, self.engine, self.name = cluster, engine, name
        self.tags = list(engine.images)
        self.checkout = cluster.work / name
        self.checkout.mkdir()
        (self.checkout / "password").write_text(PASSWORD)
        self.uploaded = {image["Name"] for image in cluster.rows("image", "ls", "--cluster")}
        self.use(self.tags[0])
        self.run("deploy")
        tasks = cluster.rows("service", "ps", f"{name}_app")
        check_equal("tasks of the client, which must not have started too early", len(tasks), 1)
        self.query("CREATE TABLE orders (id int PRIMARY KEY, note text)")
        self.query(engine.fill)

    def image(self, tag: str) -> str:
        name = f"projects/{self.engine.name}:{tag}"
        if name not in self.uploaded:
            archive, version = self.engine.images[tag]
            changes = [f"--change={line}" for line in database_instructions(self.engine.name, version)]
            self.cluster.swarm("import", "--cluster", *changes, ARCHIVES / f"{archive}.tar", name)
            self.uploaded.add(name)
        return name

    def use(self, tag: str, directory: str | None = None) -> None:
        db = {
            "image": self.image(tag),
            "environment": self.engine.environment,
            "secrets": ["password"],
            "volumes": [f"data:{directory or self.engine.directory(tag)}"],
        }
        app = {
            "image": self.image(self.tags[0]),
            "command": ["sh", "-c", f"{self.engine.client} && exec sleep infinity"],
            "tmpfs": [self.engine.directory(self.tags[0])],
            "depends_on": ["db"],
            "init": True,
            "restart": "always",
        }
        project = {"services": {"db": db, "app": app}, "volumes": {"data": None}}
        secrets = {"secrets": {"password": {"file": "password"}}}
        (self.checkout / "compose.yaml").write_text(json.dumps(project | secrets))

    def command(self, *arguments: str) -> list[str]:
        return [str(self.cluster.binary), "-H", f"unix://{self.cluster.socket}", *arguments]

    def run(self, *arguments: str, given: str = "", fails_with: str | None = None) -> str:
        line = self.command(*arguments)
        result = subprocess.run(line, cwd=self.checkout, input=given, capture_output=True, text=True, timeout=240)
        output = result.stdout + result.stderr
        with (self.cluster.work / "commands.log").open("a") as log:
            print("$ swarm", *arguments, f"\n{output[-3000:]}", file=log)
        check(PASSWORD not in output, f"{arguments} has printed the password")
        check(
            (result.returncode == 0) == (fails_with is None), f"{arguments} exited with {result.returncode}: {output}"
        )
        check((fails_with or "") in output, f"{arguments} does not say {fails_with!r}: {output}")
        return result.stdout

    def query(self, statement: str) -> str:
        return self.run("db", "shell", "--", *self.engine.query_options, statement).strip()

    def check_serves(self, tag: str, rows: int = ROWS) -> None:
        def attempt() -> None:
            version = self.query("SELECT version()").removeprefix("PostgreSQL ")
            check(version.startswith(f"{tag}."), f"{version} runs, and not {tag}")
            check_equal("rows", self.query("SELECT count(*) FROM orders"), str(rows))
            # The accounts and their passwords have survived too.
            self.run("compose", "exec", "app", "sh", "-c", self.engine.client.replace("$$", "$"))

        eventually(attempt, 90)

    def remove(self) -> None:
        self.run("compose", "down")


def dump_and_load(site: Site) -> None:
    dump = site.run("db", "dump")
    site.query("DELETE FROM orders WHERE id > 10")
    site.run("db", "load", given=dump[: len(dump) // 2], fails_with="is cut off")
    site.check_serves(site.tags[0], 10)
    site.run("db", "load", given=dump)
    site.check_serves(site.tags[0])
    site.run("db", "load", given="DELETE FROM orders; SELECT * FROM missing;", fails_with="missing")
    if site.engine is not POSTGRES:
        site.run("undo", "--yes")
    site.check_serves(site.tags[0])


def load_crlf(site: Site) -> None:
    site.run("db", "load", given="CREATE TABLE notes AS\r\nSELECT 'a\r\nb' AS note;\r\n")
    check_equal("the length of a text with one line break", site.query("SELECT length(note) FROM notes"), "3")


def orphan(site: Site) -> None:
    """A process that outlives its parent and is killed, like one of a health check, is no crash of the server."""
    site.run("compose", "exec", "db", "sh", "-c", "sh -c 'sleep 0.2; kill -9 $$' & sleep 0.1")
    time.sleep(1)
    check("terminated by signal" not in site.run("compose", "logs", "db"), "the server has restarted")


def verify(site: Site) -> None:
    """The damage is done while the server is stopped, so that neither its cache nor its log repairs it."""
    volume, cluster = f"{site.name}_data", site.cluster
    cluster.swarm("volume", "backup", volume)
    cluster.swarm("volume", "verify", volume)
    (row,) = (row for row in cluster.rows("backup", "ls") if row["Name"] == volume)
    check(row["Verified"].endswith("ago"), f"the verification is not listed: {row}")

    table = site.query(site.engine.table_file)
    site.run("compose", "stop")
    (file,) = cluster.work.glob(f"data/*/*/volumes/{volume}/_data/{table}")
    with file.open("r+b") as damaged:
        damaged.seek(8 * 16384)
        damaged.write(os.urandom(16384))
    site.run("compose", "start", "db")
    cluster.swarm("volume", "backup", volume)
    site.run("volume", "verify", volume, fails_with="the database cannot read snapshot")
    site.run("status", fails_with="the verification on offsite failed")


def upgrade(site: Site) -> None:
    for old, new in zip(site.tags, site.tags[1:], strict=False):
        if site.engine.directory(old) != site.engine.directory(new):
            site.use(new, site.engine.directory(old))
            site.run("deploy", "--upgrade-data=db", fails_with="mount the volume at /var/lib/postgresql")
        site.use(new)
        site.run("deploy", fails_with='run "swarm deploy --upgrade-data db"')
        site.run("deploy", "--upgrade-data=db")
        site.check_serves(new)
        site.run("stack", "rollback", site.name, fails_with="database-version")
        if old == site.tags[0]:
            site.run("undo", "--yes")
            site.check_serves(old)
            site.run("deploy", "--upgrade-data=db")
            site.check_serves(new)


def failed_upgrade(site: Site) -> None:
    """PostgreSQL 17 no longer has this setting."""
    site.query("ALTER SYSTEM SET old_snapshot_threshold = -1")
    site.use("17")
    site.run("deploy", "--upgrade-data=db", fails_with="old_snapshot_threshold")
    site.check_serves("15")
    site.query("ALTER SYSTEM RESET old_snapshot_threshold")


def restore_older(site: Site) -> None:
    site.cluster.swarm("stack", "backup", site.name)
    before = f"--at={max(row['Time'] for row in site.cluster.rows('stack', 'snapshots', site.name))}"
    site.use("17")
    site.run("deploy", "--upgrade-data=db")
    site.query("DELETE FROM orders WHERE id > 10")
    site.run("stack", "restore", "--yes", before, site.name, fails_with="has the data of PostgreSQL 15")
    site.check_serves("17", 10)
    site.run("stack", "restore", before, "--as=older", site.name)
    site.run("db", "load", given=site.run("db", "-p", "older", "dump"))
    site.check_serves("17")
    site.run("stack", "rm", "older")


def interrupted_upgrade(site: Site, party: str, step: str) -> None:
    """Cuts the power of the leader or of the database's node for a moment, and kills the client."""
    cluster = site.cluster
    leader = next(node["Hostname"] for node in cluster.rows("node", "ls") if node["ManagerStatus"] == "Leader")
    victim = leader if party == "leader" else list(cluster.machines)[-1]

    def last_run() -> dict[str, str]:
        client = HTTPConnection("swarm")
        with cluster.machines[leader].connect() as client.sock:
            client.request("GET", "/restores")
            runs = [run for run in json.load(client.getresponse()) if run["Stacks"][0]["Name"] == site.name]
        return {"State": runs[-1]["State"], "Step": runs[-1]["Stacks"][0]["Step"]} if runs else {}

    site.use("17")
    line = site.command("deploy", "--upgrade-data=db")
    with subprocess.Popen(line, cwd=site.checkout, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
        try:
            while last_run().get("Step") != step:
                check(client.poll() is None, f"the upgrade has ended without the step {step}")
                time.sleep(0.001)
            cluster.power_off(victim)
        finally:
            client.kill()
    cluster.power_on(victim)
    cluster.wait_until_state(victim, "ready")
    eventually(lambda: check(last_run()["State"] != "running", "the upgrade goes on"))
    has_resumed = last_run()["State"] == "succeeded"
    site.check_serves("17" if has_resumed else "15")
    print("it has resumed" if has_resumed else "the old version serves", end=": ")


def main() -> None:
    steps: dict[str, tuple[Engine, list[Callable[[Site], None]]]] = {
        "postgres": (POSTGRES, [dump_and_load, load_crlf, orphan, failed_upgrade, upgrade]),
        "mariadb": (MARIADB, [dump_and_load, upgrade]),
        "mysql": (MYSQL, [dump_and_load]),
    }
    steps |= {f"verify-{engine.name}": (engine, [verify]) for engine in (POSTGRES, MARIADB, MYSQL)}
    steps["restore-older"] = (POSTGRES, [restore_older])
    for party, step in product(("leader", "node"), STEPS_OF_AN_UPGRADE):
        steps[f"{party}-{step}"] = (POSTGRES, [partial(interrupted_upgrade, party=party, step=step)])
    chosen = sys.argv[2:] or list(steps)
    if unknown := set(chosen) - set(steps):
        sys.exit(f"no such step: {', '.join(unknown)}; the steps are {', '.join(steps)}")
    os.environ["SWARM_BACKUP_PASSPHRASE"] = "a passphrase for this test only"
    with test_cluster(sys.argv[1], 4) as cluster:
        *managers, worker = cluster.machines
        cluster.swarm("node", "demote", worker)
        for manager in managers:
            cluster.swarm("node", "update", "--availability=drain", manager)
        target = cluster.work / "target"
        for name in chosen:
            began = time.monotonic()
            if name.startswith(("verify", "restore")) and not target.exists():
                target.mkdir()
                cluster.load_restic()
                cluster.swarm("backup", "target", "create", "--restic-image=restic:test", "offsite", target)
            engine, parts = steps[name]
            site = Site(cluster, engine, name)
            for part in parts:
                part(site)
            site.remove()
            print(f"{name} passed in {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
