"""The probes, one module per subject. Importing a module registers its probes."""

from . import dns, errors, network, objects, stack, streams, view

__all__ = ["dns", "errors", "network", "objects", "stack", "streams", "view"]
