"""The probe registry. A probe is a function that asks one engine something and returns a JSON value."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import TypeVar

from .engine import Engine

T = TypeVar("T")
Probe = Callable[[Engine], object]

PROBES: dict[str, Probe] = {}
# Probes that read or change the state of the whole engine. They run first, one at a time.
EXCLUSIVE: set[str] = set()


def add(name: str, function: Callable[..., object], *arguments: object) -> None:
    """Registers `function(*arguments, engine)`."""
    if name in PROBES:
        raise ValueError(f"two probes are named {name}")
    PROBES[name] = partial(function, *arguments)


def name_of(function: Probe) -> str:
    return f"{function.__module__.rpartition('.')[2]}.{function.__name__}"


def probe(function: Probe) -> Probe:
    """Registers a function as MODULE.FUNCTION."""
    add(name_of(function), function)
    return function


def exclusive(function: Probe) -> Probe:
    EXCLUSIVE.add(name_of(function))
    return probe(function)


def fixture(function: Callable[[Engine], T]) -> Callable[[Engine], T]:
    """Runs a function once, when a probe first needs it. Later calls get the same result or error."""
    first = threading.Lock()
    result: Future[T] = Future()

    def get(engine: Engine) -> T:
        if first.acquire(blocking=False):
            try:
                result.set_result(function(Engine(engine.directory, function.__name__)))
            except Exception as error:
                result.set_exception(error)
        return result.result()

    return get
