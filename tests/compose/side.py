"""Runs the projects on one side, in the namespaces that main.py creates. Each leaves NAME.json and NAME.log."""

import json
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import app
import journal
from backend import Backend, Compose, Swarm
from harness import host
from project import Project
from projects import PROJECTS

WORKERS = 3


def run_project(backend: Backend, directory: Path, results: Path, name: str) -> None:
    began = time.monotonic()
    seen: dict[str, object] = {}
    result: dict[str, object] = {"value": seen}
    with (results / f"{name}.log").open("w", buffering=1) as log:
        project = Project(backend, directory, name, log)
        try:
            try:
                for key, value in PROJECTS[name](project):
                    if key in seen:
                        raise ValueError(f"two observations are named {key}")
                    seen[key] = value
            except Exception:
                project.log_containers()
                raise
            finally:
                project.down()
        except Exception as error:
            traceback.print_exc(file=log)
            result["error"] = f"{type(error).__name__}: {error}"
        print("journal:", *project.journal.entries, sep="\n  ", file=log)
    text = json.dumps(result, indent=1).replace(project.name, "PROJECT").replace(str(directory), "<dir>")
    (results / f"{name}.json").write_text(text)
    print(f"project {name}: {time.monotonic() - began:.1f} s", flush=True)


def main() -> None:
    side, program, directory, results, *names = sys.argv[1:]
    os.umask(0o022)
    app.define_images()
    host.prepare(Path(directory))
    journal.serve()
    backend = (Compose if side == "docker" else Swarm)(program, Path(directory))
    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(partial(run_project, backend, Path(directory), Path(results)), names))


if __name__ == "__main__":
    main()
