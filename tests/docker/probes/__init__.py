"""The probes, one module per subject. Importing a module registers its probes."""

from . import dns, errors, log_drivers, network, objects, stack, streams, view

__all__ = ["dns", "errors", "log_drivers", "network", "objects", "stack", "streams", "view"]
