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
    "byte_order_mark": FILE.format("a").encode("utf-8-sig"),
    "crlf": FILE.format("a").replace("\n", "\r\n").encode(),
    "utf_16": FILE.format("a").encode("utf-16"),
}


def config(text: bytes, engine: Engine) -> object:
    file = engine.directory / f"{engine.name}.yml"
    file.write_bytes(text)
    command = [os.environ["STACK_CLI"], "stack", "config", "-c", str(file)]
    output = subprocess.check_output(command, env={**os.environ, "SET": "s", "EMPTY": ""}, text=True, timeout=TIMEOUT)
    return re.findall(r'hostname: "?([^"\n]*)', output)


for name, text in FILES.items():
    add(f"stack.{name}", config, text)
