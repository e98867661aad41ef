"""What `tapmesh doctor` says about a device's upstreams: whether they can be meant, and what is missing for them."""

from __future__ import annotations

from contextlib import suppress
from importlib.util import find_spec

from gateway.forwarding.backend_only import PROBLEM, REMEDY, is_backend_only
from gateway.upstreams.addresses import PostgresAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from mesh.errors import LocalError
from mesh.shell.doctor.checks import Check, Outcome, Patient, from_error
from mesh.shell.service.status_socket import NoAnswer, NotRunning, asking

_NAME = "upstream"
_STATUS_TIMEOUT_S = 5.0


def upstreams(patient: Patient) -> list[Check]:
    """Nothing is dialled: a bar has to be ready where there is no network, too."""
    given = None if isinstance(patient.settings, LocalError) else patient.settings.value("upstream")
    configured = [given] if isinstance(given, str) else given if isinstance(given, list) else []
    try:
        addresses = parse_upstreams(configured)
        addresses = parse_upstreams(_in_use(patient)) or addresses
    except BadUpstream as error:
        return [from_error(_NAME, error)]
    if not addresses:
        return []
    named = ", ".join(map(str, addresses))
    if any(isinstance(address, PostgresAddress) for address in addresses) and find_spec("psycopg") is None:
        return [
            Check(
                _NAME, Outcome.BAD, f"{named}: the library for PostgreSQL is missing", "pip install 'tapmesh[postgres]'"
            )
        ]
    if is_backend_only(addresses):
        return [Check(_NAME, Outcome.REMARK, f"forwards to {named}; {PROBLEM}", REMEDY)]
    return [Check(_NAME, Outcome.GOOD, f"forwards to {named}")]


def _in_use(patient: Patient) -> list[str]:
    """Return the upstreams of the running program, whose flags override the settings."""
    if patient.running is not None:
        with suppress(NotRunning, NoAnswer), asking(patient.directory, _STATUS_TIMEOUT_S) as program:
            return [one["upstream"] for one in program.ask().get("upstreams") or ()]
    return []
