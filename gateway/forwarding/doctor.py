"""The `tapmesh doctor` check of a device's upstream configuration."""

from __future__ import annotations

from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from gateway.backends.credentials import read_credentials
from gateway.upstreams.addresses import (
    BACKEND_ONLY_PROBLEM,
    BACKEND_ONLY_REMEDY,
    AnyAddress,
    WebAddress,
    is_backend_only,
    parse_upstreams,
)
from gateway.upstreams.postgres import PostgresAddress
from gateway.upstreams.proxy import find_variable, is_excluded, is_local, select_proxy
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
        _check_credentials(addresses, device.directory)
        addresses = parse_upstreams(_running_upstreams(device)) or addresses
        names = ", ".join(map(_describe_route, addresses))
    except LocalError as error:
        return [from_error(_NAME, error)]
    if not addresses:
        return []
    if any(isinstance(address, PostgresAddress) for address in addresses) and find_spec("psycopg") is None:
        return [
            Diagnosis(
                _NAME,
                Severity.BAD,
                f"{names}: the PostgreSQL driver is not installed",
                "pip install 'tapmesh[postgres]'",
            )
        ]
    if is_backend_only(addresses):
        return [Diagnosis(_NAME, Severity.REMARK, f"forwards to {names}; {BACKEND_ONLY_PROBLEM}", BACKEND_ONLY_REMEDY)]
    if _is_http_proxy_ignored(addresses):
        text = f"forwards to {names}, without a proxy: HTTP_PROXY does not apply to https"
        return [Diagnosis(_NAME, Severity.REMARK, text, "if this network needs the proxy, set HTTPS_PROXY too")]
    return [Diagnosis(_NAME, Severity.GOOD, f"forwards to {names}")]


def _check_credentials(addresses: list[AnyAddress], directory: Path) -> None:
    """Read the files that webhook addresses name, except those that only a service's environment can locate."""
    for address in addresses:
        if isinstance(address, WebAddress) and not address.auth.has_unset_variable:
            read_credentials(address.auth, directory)


def _describe_route(address: AnyAddress) -> str:
    if isinstance(address, PostgresAddress) or (isinstance(address, WebAddress) and not address.is_tls):
        return str(address)
    proxy = select_proxy(address.host, address.port)
    if proxy is None:
        return str(address)
    return f"{address} through {proxy}{', or else directly' if is_local(address.host) else ''}"


def _is_http_proxy_ignored(addresses: list[AnyAddress]) -> bool:
    return bool(find_variable("http_proxy")) and any(
        not (
            is_local(address.host)
            or is_excluded(address.host, address.port)
            or select_proxy(address.host, address.port)
        )
        for address in addresses
        if not isinstance(address, PostgresAddress)
    )


def _running_upstreams(device: ExaminedDevice) -> list[str]:
    """Return the upstreams of the running program, whose flags override the settings."""
    if device.running is not None:
        with suppress(NotRunning, NoStatusResponse), connect_status(device.directory, _STATUS_TIMEOUT_S) as program:
            return [status["upstream"] for status in program.request().get("upstreams") or ()]
    return []
