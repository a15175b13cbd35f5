"""The test images, built in memory from the host's static busybox, and a registry that serves them."""

import gzip
import hashlib
import io
import json
import platform
import shutil
import subprocess
import tarfile
from functools import cache
from http.server import BaseHTTPRequestHandler
from pathlib import Path

REGISTRY_PORT = 5000
REGISTRY = f"127.0.0.1:{REGISTRY_PORT}"
IMAGE = f"{REGISTRY}/base:1"
BUSYBOX = Path(shutil.which("busybox") or "busybox")
OCI = "application/vnd.oci.image"

Entry = tuple[tarfile.TarInfo, bytes]


def entry(name: str, data: bytes = b"", mode: int = 0o644, owner: int = 0, kind: bytes = tarfile.REGTYPE) -> Entry:
    info = tarfile.TarInfo(name)
    info.size, info.mode, info.uid, info.gid, info.type, info.mtime = len(data), mode, owner, owner, kind, 10**9
    return info, data


def directory(name: str, mode: int = 0o755, owner: int = 0) -> Entry:
    return entry(name, mode=mode, owner=owner, kind=tarfile.DIRTYPE)


def link(name: str, target: str, kind: bytes = tarfile.SYMTYPE) -> Entry:
    info, data = entry(name, mode=0o777 if kind == tarfile.SYMTYPE else 0o644, kind=kind)
    info.linkname = target
    return info, data


def archive(*entries: Entry) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for info, data in entries:
            tar.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


def base_layer() -> bytes:
    applets = subprocess.check_output([BUSYBOX, "--list"], text=True).split()
    return archive(
        *map(directory, ["bin", "etc", "home", "var", "run"]),
        directory("tmp", 0o1777),
        directory("home/app", 0o750, 1000),
        directory("seed", 0o2770, 1000),
        entry("seed/file", b"from the image\n", 0o640, 1000),
        entry("bin/busybox", BUSYBOX.read_bytes(), 0o755),
        *(link(f"bin/{name}", "busybox") for name in applets if name != "busybox"),
        entry("etc/passwd", b"root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n"),
        entry("etc/group", b"root:x:0:\nwheel:x:10:root\nstaff:x:50:app\naudio:x:63:\napp:x:1000:\n"),
        link("var/run", "../run"),
        link("dangling", "/missing/target"),
        link("relative", "var/absent"),
    )


# By repository: the image's configuration, and its layers above the base layer.
VARIANTS: dict[str, tuple[dict[str, object], list[list[Entry]]]] = {
    "base": ({"Cmd": ["sleep", "1000"]}, []),
    "configured": (
        {
            "User": "app",
            "Env": ["PATH=/bin", "FROM=image", "KEPT=image"],
            "Entrypoint": ["env", "ENTERED=yes"],
            "Cmd": ["sleep", "1000"],
            "WorkingDir": "/new/workdir",
            "Volumes": {"/seed": {}},
            "ExposedPorts": {"80/tcp": {}, "53/udp": {}},
            "Labels": {"from": "image"},
            "StopSignal": "SIGUSR1",
        },
        [],
    ),
    "layered": (
        {},
        [
            [directory("a"), entry("a/gone"), entry("a/kept"), directory("b"), entry("b/old"), entry("c")],
            [
                directory("a", 0o711, 7),
                entry("a/.wh.gone"),
                directory("b"),
                entry("b/.wh..wh..opq"),
                entry("b/new", b"x"),
                link("b/hard", "b/new", tarfile.LNKTYPE),
                directory("c"),
                entry("c/setuid", mode=0o6755, owner=1000),
                entry("c/fifo", kind=tarfile.FIFOTYPE),
                entry("implied/parent/file"),
            ],
        ],
    ),
    "closed-root": ({}, [[directory(".", 0o700, 1000), entry("file")]]),
    "odd-etc": ({}, [[directory("etc"), link("etc/resolv.conf", "../run/resolve/stub.conf"), entry("etc/mtab")]]),
    # A probe pulls this one; the others are pulled before any probe runs.
    "remote": ({}, [[entry("remote")]]),
}


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


@cache
def contents() -> dict[str, bytes]:
    """Manifests by `REPOSITORY:TAG` and by digest, and blobs by digest."""
    stored: dict[str, bytes] = {}

    def store(kind: str, data: bytes) -> dict[str, object]:
        stored[digest(data)] = data
        return {"mediaType": f"{OCI}.{kind}", "digest": digest(data), "size": len(data)}

    @cache
    def store_layer(layer: bytes) -> dict[str, object]:
        return store("layer.v1.tar+gzip", gzip.compress(layer, 1, mtime=0))

    base = base_layer()
    for name, (settings, extra) in VARIANTS.items():
        layers = [base, *(archive(*entries) for entries in extra)]
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "created": "2020-01-02T03:04:05Z",
            "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [digest(layer) for layer in layers]},
            "history": [{"created": "2020-01-02T03:04:05Z", "created_by": f"step {n}"} for n in range(len(layers))],
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{OCI}.manifest.v1+json",
            "config": store("config.v1+json", json.dumps(config).encode()),
            "layers": [store_layer(layer) for layer in layers],
        }
        stored[f"{name}:1"] = json.dumps(manifest).encode()
        store("manifest.v1+json", stored[f"{name}:1"])
    return stored


class Registry(BaseHTTPRequestHandler):
    """The pull side of the distribution protocol, without authentication."""

    def do_GET(self) -> None:
        _, repository, kind, reference = ([*self.path.split("/")[1:], "", ""])[:4]
        data = contents().get(reference) or contents().get(f"{repository}:{reference}") if kind else b"{}"
        self.send_response(200 if data else 404)
        is_manifest = data and kind == "manifests"
        self.send_header("Content-Type", f"{OCI}.manifest.v1+json" if is_manifest else "application/json")
        data = data or b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}'
        self.send_header("Docker-Content-Digest", digest(data))
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(data)

    def do_HEAD(self) -> None:
        self.do_GET()
