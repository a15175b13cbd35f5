"""The differences from Docker that are on purpose."""

from harness.compare import Expected

EXPECTED: list[Expected] = [
    Expected("Container logs", "objects.container", "/HostConfig/LogConfig/Config/max-file", "3"),
    Expected("Container logs", "objects.container", "/HostConfig/LogConfig/Config/max-size", "10485760"),
    Expected("Secrets and configs", "objects.secret objects.config", "/ContentVersion", 1),
]
