"""What a long-running program verifies when it starts, in a form that `doctor` and `device settings` can run.

Each program registers a :class:`Preflight` in the entry point group `tapmesh.preflight`. Its functions call the
program's own validation, change nothing, and work while the program is running.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final

import click

from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.service.program import require_network, require_role
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.net.network import Endpoint

PREFLIGHT_GROUP: Final = "tapmesh.preflight"
type Parameters = Mapping[str, Any]
"""A command's parsed options, by parameter name."""


@dataclass(frozen=True, slots=True)
class Port:
    """An address on which a program must listen, and the setting or option that gives it."""

    setting: str
    address: Endpoint
    waits_for_address: bool = True
    """True if the program starts while the machine lacks this address."""


@dataclass(frozen=True, slots=True)
class Preflight:
    command: click.Command
    check: Callable[[Parameters], list[Port]]
    """Raises the error with which the program would refuse to start, or else returns its ports."""
    validators: Mapping[str, Callable[[Any, Path], object]] = field(default_factory=dict)
    """By parameter name: checks one value beyond its click type. The second argument is the device directory."""
    is_set_up: Callable[[Path], bool] = lambda directory: True
    """False if an optional program is not meant to run from this directory."""


def load_preflight(program: str) -> Preflight:
    """Load a program's checks by the name of its command, or raise `LocalError`."""
    try:
        (point,) = entry_points(group=PREFLIGHT_GROUP, name=program)
        loaded: Preflight = point.load()
    except (ValueError, ImportError, AttributeError, SyntaxError) as error:
        raise LocalError(
            f"'tapmesh {program}' cannot be loaded ({type(error).__name__}: {error}). Reinstall tapmesh"
        ) from error
    return loaded


def optional_port(setting: str, address: Endpoint | None) -> list[Port]:
    return [] if address is None else [Port(setting, address)]


def check_device_program(parameters: Parameters, *, role: Role | None = None) -> list[Port]:
    """Check the options of :func:`~mesh.payments.service.program.device_options`, as `run_program` does."""
    require_network(role, network=parameters["network"])
    if role is not None:
        require_role(read_device_certificates(parameters["directory"])[1], role)
    listen = parameters["listen"] if parameters["network"] else None
    return [*optional_port("listen", listen), *optional_port("metrics", parameters["metrics"])]
