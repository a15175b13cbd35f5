"""The projects, by topic. Importing a module registers its projects."""

from catalogue import PROJECTS

from . import api, commands, files, health, names, network, order, process, redeploy, restart, stop, volumes  # noqa: F401

__all__ = ["PROJECTS"]
