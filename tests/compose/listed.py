"""The intended differences from Compose. Each names its row in docs/compose-differences.md and pins our value."""

from harness.compare import ABSENT, Expected

# By row: (project, path, our value).
BY_ROW: dict[str, list[tuple[str, str, object]]] = {
    "`down -v`": [
        ("commands.everyday", "/line 43/status", 1),
        ("commands.everyday", "/line 43/running", "db"),
        ("commands.everyday", "/line 43/kept", 1),
    ],
    "Hostname": [
        ("names.hostname", "/is the container's ID", False),
        ("names.hostname", "/kept in a redeploy", True),
    ],
    "Container names": [
        ("api.container_names", "/Name of db", "/PROJECT_db.1.<id25>"),
        ("api.container_names", "/Names of db", "/PROJECT_db.1.<id25>"),
        ("api.container_names", "/Name of web", "/PROJECT_web.1.<id25>"),
        ("api.container_names", "/Names of web", "/PROJECT_web.1.<id25>"),
        ("network.addresses", "/reverse lookup", "PROJECT_web.1.<id25>.PROJECT_default"),
    ],
    "`com.docker.compose` labels": [
        ("api.labels", "/keys", ["container-number", "oneoff", "project", "service"]),
        ("api.objects", "/network's labels/com.docker.compose.network", ABSENT),
    ],
    "A service's name in DNS": [
        ("names.own_name", "/DNS has its own address", False),
        ("names.replicas", "/records for a replica", 1),
        ("names.replicas", "/records for a sibling", 1),
        ("network.addresses", "/the name is the container's address", False),
        ("network.static_address", "/the name is that address", False),
    ],
    "An alias in `links`": [("names.aliases_and_links", "/another service has the link", True)],
    "Networks": [
        ("api.objects", "/driver", "overlay"),
        ("network.addresses", "/MTU", "1420"),
        ("network.addresses", "/interfaces/1", "eth0 <ip>/24"),
    ],
    "`docker run --network`": [("api.objects", "/docker run on default", False)],
    "`network_mode: bridge`": [
        ("network.modes", "/bridge reaches the project", True),
        ("network.modes", "/bridge's networks/0", "PROJECT_default"),
    ],
    "`network_mode: service:NAME`": [
        ("network.sidecar", "/restarts with the main container", True),
        ("network.sidecar", "/sidecar after that crash", True),
        ("stop.sidecar", "/journal", "web TERM, web exit, sidecar TERM, sidecar exit"),
    ],
    "A published port": [
        ("network.published", "/in the container list", False),
        ("network.published_own_name", "/addresses", 2),
    ],
    "A server that listens only on its own name": [("network.published_own_name", "/with NET_ADMIN", "none")],
    "Edits of mounted files": [
        ("files.edited", "/before the deploy", "one"),
        ("files.edited", "/replaced/web", True),
    ],
    "A container's writes to mounted files": [
        ("files.written_and_deleted", "/the checkout has the new file", False),
        ("files.written_and_deleted", "/changed on both sides", "mine"),
    ],
    "Files that git ignores": [
        ("files.ignored", "/data", "/data"),
        ("files.ignored", "/sources", "main tracked.ini"),
    ],
    "Modes and times of mounted files": [
        ("files.umask", "/modes", "755 644 755"),
        ("files.edited", "/time from the checkout", False),
    ],
    "Owners of mounted files": [("files.other_user", "/owners", "1000:1000 1000:1000 1000:1000")],
    "Secrets and configs from files": [
        ("files.secrets_and_configs", "/files/key/mode", "-r--r--r--"),
        ("files.secrets_and_configs", "/files/script/mode", "-r--r--r--"),
    ],
    "Anonymous and image volumes": [
        ("volumes.anonymous", "/removal/cache", True),
        ("volumes.anonymous", "/removal/seed", True),
    ],
    "`volumes_from`": [("volumes.inherited", "/shared/seed", False)],
    "`volumes_from` with `:ro`": [("volumes.inherited", "/writable", False)],
    "A restart": [
        ("restart.identity", "/log", "started"),
        ("restart.identity", "/restart count", 0),
        ("restart.identity", "/same container", False),
        ("stop.hooks", "/post_start after a crash", True),
        ("volumes.unmounted", "/crash/tmp", False),
    ],
    "A service without `restart`": [
        ("restart.crash", "/restarted/unset", True),
        ("restart.crash", "/restarted/unset-with-port", True),
        ("restart.exit_zero", "/restarted/unset-with-port", True),
    ],
    "A service that has exited with 0": [
        ("order.migration", "/an unchanged deploy runs it", False),
        ("restart.exit_zero", "/after a deploy/no", False),
        ("restart.exit_zero", "/after a deploy/on-failure", False),
        ("restart.exit_zero", "/after a deploy/unset", False),
    ],
    "`docker stop`": [("api.docker_stop", "/comes back", True)],
    '`docker restart` with `restart: "no"`': [("api.docker_restart", "/with restart: no", 1)],
    "The first health check": [("health.long_interval", "/status", "healthy")],
    "A healthy container turns unhealthy": [("health.fails_later", "/stopped/always", True)],
    "A new container fails or is unhealthy": [
        ("health.never_passes", "/the deploy succeeds", False),
        ("restart.attempts", "/the deploy succeeds", False),
    ],
    "A service changes with its dependency": [
        ("order.healthy", "/redeploy", "db TERM, db start, db ready, web TERM, web start"),
        ("order.migration", "/redeploy", "migrate start, migrate done, web TERM, web exit, web start"),
        ("order.failed_migration", "/the old version runs", True),
    ],
    "`restart` in `depends_on`": [("order.restart_with_dependency", "/restarted/web", False)],
    "Templates": [("process.environment", "/variables/TEMPLATE", "1")],
}

LISTED = [Expected(row, *entry) for row, entries in BY_ROW.items() for entry in entries]
