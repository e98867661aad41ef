"""The `tapmesh doctor` check of a device's upstream configuration."""

from __future__ import annotations

from contextlib import suppress
from importlib.util import find_spec

from gateway.upstreams.addresses import (
    BACKEND_ONLY_PROBLEM,
    BACKEND_ONLY_REMEDY,
    is_backend_only,
    parse_upstreams,
)
from gateway.upstreams.postgres import PostgresAddress
from gateway.upstreams.settlement import BadUpstream
from mesh.errors import LocalError
from mesh.shell.doctor.checks import Diagnosis, ExaminedDevice, Severity, from_error
from mesh.shell.service.status_socket import NoStatusResponse, NotRunning, connect_status

_NAME = "upstream"
_STATUS_TIMEOUT_S = 5.0


def upstreams(device: ExaminedDevice) -> list[Diagnosis]:
    """Validate addresses and dependencies without connecting: a bar must pass this check offline too."""
    setting = None if isinstance(device.settings, LocalError) else device.settings.value("upstream")
    configured = [setting] if isinstance(setting, str) else setting if isinstance(setting, list) else []
    try:
        addresses = parse_upstreams(configured)
        addresses = parse_upstreams(_running_upstreams(device)) or addresses
    except BadUpstream as error:
        return [from_error(_NAME, error)]
    if not addresses:
        return []
    names = ", ".join(map(str, addresses))
    if any(isinstance(address, PostgresAddress) for address in addresses) and find_spec("psycopg") is None:
        return [
            Diagnosis(
                _NAME,
                Severity.BAD,
                f"{names}: the library for PostgreSQL is missing",
                "pip install 'tapmesh[postgres]'",
            )
        ]
    if is_backend_only(addresses):
        return [Diagnosis(_NAME, Severity.REMARK, f"forwards to {names}; {BACKEND_ONLY_PROBLEM}", BACKEND_ONLY_REMEDY)]
    return [Diagnosis(_NAME, Severity.GOOD, f"forwards to {names}")]


def _running_upstreams(device: ExaminedDevice) -> list[str]:
    """Return the upstreams of the running program, whose flags override the settings."""
    if device.running is not None:
        with suppress(NotRunning, NoStatusResponse), connect_status(device.directory, _STATUS_TIMEOUT_S) as program:
            return [status["upstream"] for status in program.request().get("upstreams") or ()]
    return []
