"""What `tapmesh doctor` says about a device's upstreams: whether they can be meant, and what is missing for them."""

from __future__ import annotations

from contextlib import suppress
from importlib.util import find_spec

from gateway.forwarding.backend_only import BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY, is_backend_only
from gateway.upstreams.addresses import PostgresAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from mesh.errors import LocalError
from mesh.shell.doctor.checks import Diagnosis, ExaminedDevice, Severity, from_error
from mesh.shell.service.status_socket import NoStatusResponse, NotRunning, connect_status

_NAME = "upstream"
_STATUS_TIMEOUT_S = 5.0


def upstreams(patient: ExaminedDevice) -> list[Diagnosis]:
    """Nothing is dialled: a bar has to be ready where there is no network, too."""
    given = None if isinstance(patient.settings, LocalError) else patient.settings.value("upstream")
    configured = [given] if isinstance(given, str) else given if isinstance(given, list) else []
    try:
        addresses = parse_upstreams(configured)
        addresses = parse_upstreams(_running_upstreams(patient)) or addresses
    except BadUpstream as error:
        return [from_error(_NAME, error)]
    if not addresses:
        return []
    named = ", ".join(map(str, addresses))
    if any(isinstance(address, PostgresAddress) for address in addresses) and find_spec("psycopg") is None:
        return [
            Diagnosis(
                _NAME,
                Severity.BAD,
                f"{named}: the library for PostgreSQL is missing",
                "pip install 'tapmesh[postgres]'",
            )
        ]
    if is_backend_only(addresses):
        return [Diagnosis(_NAME, Severity.REMARK, f"forwards to {named}; {BACKEND_ONLY_PROBLEM}", BACKEND_ONLY_REMEDY)]
    return [Diagnosis(_NAME, Severity.GOOD, f"forwards to {named}")]


def _running_upstreams(patient: ExaminedDevice) -> list[str]:
    """Return the upstreams of the running program, whose flags override the settings."""
    if patient.running is not None:
        with suppress(NotRunning, NoStatusResponse), connect_status(patient.directory, _STATUS_TIMEOUT_S) as program:
            return [one["upstream"] for one in program.request().get("upstreams") or ()]
    return []
