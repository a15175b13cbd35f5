"""What `stack config` makes of a file: Docker's CLI on Docker's side, ours on ours."""

import os
import re
import subprocess

from harness.engine import TIMEOUT, Engine
from harness.probe import add

FILE = 'version: "3.9"\nservices:\n  web:\n    image: app\n    hostname: {}\n'
FILES = {
    "defaults": FILE.format("a${UNSET:-b}${EMPTY:-c}${EMPTY-d}${SET:-e}").encode(),
    "escape": FILE.format("a$${SET}$SET").encode(),
    "alternatives": FILE.format("a${SET:+b}${EMPTY:+c}${EMPTY+d}${UNSET+e}").encode(),
    "nested": FILE.format("a${UNSET:-${SET}}").encode(),
    "required": FILE.format("a${EMPTY?message}").encode(),
    "required_missing": FILE.format("a${EMPTY:?message}").encode(),
    "unclosed": FILE.format("a${SET").encode(),
    "external_with_labels": (FILE.format("a") + "networks: {n: {external: true, labels: {k: v}}}\n").encode(),
    "unknown_key": (FILE.format("a") + "    imagge: b\n").encode(),
    "byte_order_mark": FILE.format("a").encode("utf-8-sig"),
    "crlf": FILE.format("a").replace("\n", "\r\n").encode(),
    "utf_16": FILE.format("a").encode("utf-16"),
}


def config(text: bytes, engine: Engine) -> object:
    file = engine.directory / f"{engine.name}.yml"
    file.write_bytes(text)
    command = [os.environ["STACK_CLI"], "stack", "config", "-c", str(file)]
    variables = {**os.environ, "SET": "s", "EMPTY": ""}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return {"status": done.returncode, "hostname": re.findall(r'hostname: "?([^"\n]*)', done.stdout)}


for name, text in FILES.items():
    add(f"stack.{name}", config, text)
