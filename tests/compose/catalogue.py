"""The registry of projects. Each is a generator that defines services, acts on them and yields what it observes."""

from collections.abc import Callable

from project import Project, Seen

Scenario = Callable[[Project], Seen]
PROJECTS: dict[str, Scenario] = {}


def project(function: Scenario) -> Scenario:
    """Registers a function as MODULE.FUNCTION."""
    PROJECTS[f"{function.__module__.rpartition('.')[2]}.{function.__name__}"] = function
    return function
