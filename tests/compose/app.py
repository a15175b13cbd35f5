"""The images of the projects: busybox, and a small server that reports its start and its signals to the journal."""

from harness import images
from harness.images import directory, entry

NOTE = b"""#!/bin/sh
exec wget -qO /dev/null "$JOURNAL/$SERVICE/$1"
"""
# It listens on PORT, at the name BIND if that is set; httpd resolves no names, so ping does.
# It is healthy after WARM_UP seconds, and takes LINGER seconds to stop. SIGUSR2 makes it exit with 0 at once.
SERVE = b"""#!/bin/sh
for signal in TERM INT QUIT HUP USR1; do
    trap "note $signal; sleep ${LINGER:-0}; note exit; exit 0" $signal
done
trap 'exit 0' USR2
[ -z "$BIND" ] || address=$(ping -c1 -W1 "$BIND" | awk -F '[()]' 'NR == 1 {print $2}'):
httpd -p "$address${PORT:-80}" -h /www || exit
note start
[ -z "$WARM_UP" ] || { sleep "$WARM_UP"; note ready; }
touch /dev/shm/healthy
sleep 10000 &
wait
"""
PAGES = {"service": "$SERVICE", "hostname": "$(hostname)", "client": "$REMOTE_ADDR"}
HEALTH = {"test": "test -e /dev/shm/healthy", "interval": "1s", "retries": 30}


def define_images() -> None:
    """Replaces the images that the registry of tests/docker serves."""
    layer = [entry("bin/note", NOTE, 0o755), entry("bin/serve", SERVE, 0o755), *map(directory, ["www", "www/cgi-bin"])]
    for name, text in PAGES.items():
        script = f'#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n%s\\n" "{text}"\n'
        layer.append(entry(f"www/cgi-bin/{name}", script.encode(), 0o755))
    variants: dict[str, dict[str, object]] = {
        "app": {},
        "stateful": {"Volumes": {"/seed": {}}},
        "configured": {
            "User": "app",
            "Env": ["PATH=/bin", "FROM=image", "KEPT=image"],
            "Entrypoint": ["env", "ENTERED=yes"],
            "WorkingDir": "/home/app",
            "Labels": {"own.from": "image"},
            "StopSignal": "SIGUSR1",
        },
    }
    images.VARIANTS.clear()
    images.VARIANTS.update({name: ({"Cmd": ["serve"], **settings}, [layer]) for name, settings in variants.items()})


def tag(source: str, target: str) -> None:
    images.contents()[f"{target}:1"] = images.contents()[f"{source}:1"]
