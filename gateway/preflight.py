"""The start-up checks of `tapmesh gateway run`, for `doctor`."""

from __future__ import annotations

from typing import Final

from gateway import cli
from gateway.upstreams.addresses import parse_upstreams
from mesh.core.kinds import Role
from mesh.shell.service.preflight import Parameters, Port, Preflight, check_device_program


def _check(parameters: Parameters) -> list[Port]:
    return check_device_program(parameters, role=Role.GATEWAY)


PREFLIGHT: Final = Preflight(cli.run, _check, {"upstreams": lambda urls, directory: parse_upstreams(urls)})
