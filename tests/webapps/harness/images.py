"""Root file systems of the images, made from the files that setup.sh prepares."""

import re
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

from harness.process import NODE, SCRIPTS, TOOLS, run


@dataclass(frozen=True)
class Image:
    name: str
    program: Path
    directories: dict[str, Path] = field(default_factory=dict)

    def write(self, path: Path) -> None:
        files = {f"usr/bin/{self.program.name}": self.program, **self.directories}
        # A position-independent Go program needs the dynamic loader, although ldd does not say so.
        libraries = run("ldd", "/bin/true", self.program).stdout
        files |= {f"usr/lib/{name}": Path(source) for name, source in re.findall(r"(\S+) => (/\S+)", libraries)}
        files |= {loader: Path("/", loader) for loader in re.findall(r"\t/(\S+)", libraries)}
        with tarfile.open(path, "w") as archive:
            for name, source in files.items():
                archive.add(source.resolve(), name)


NODE_PROGRAMS = Image("node-programs:1", NODE, {"app": SCRIPTS})
NEXTJS = Image("nextjs:1", NODE, {"app": TOOLS / "programs/next"})
OAUTH2_PROXY = Image("oauth2-proxy:1", TOOLS / "conda/env/bin/oauth2-proxy")
LEGO = Image("lego:1", TOOLS / "debian/usr/bin/lego")
