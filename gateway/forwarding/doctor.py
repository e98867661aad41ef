"""The `tapmesh doctor` check of a device's upstream configuration."""

from collections.abc import Iterator
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from gateway.backends.credentials import read_credentials
from gateway.forwarding.plan import runs_ledger
from gateway.upstreams.addresses import (
    BACKEND_ONLY_PROBLEM,
    BACKEND_ONLY_REMEDY,
    AnyAddress,
    WebAddress,
    parse_upstreams,
)
from gateway.upstreams.postgres import PostgresAddress
from gateway.upstreams.proxy import find_variable, is_excluded, is_local, select_proxy
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity, StoreSummary, from_error
from mesh.payments.service.status_socket import NoStatusResponse, NotRunning, connect_status

_NAME = "upstream"
_STATUS_TIMEOUT_S = 5.0


def upstreams(device: ExaminedDevice) -> list[Diagnosis]:
    """Validate addresses and dependencies without connecting: a bar must pass this check offline too."""
    setting = None if isinstance(device.settings, LocalError) else device.settings.value("upstream")
    configured = [setting] if isinstance(setting, str) else setting if isinstance(setting, list) else []
    try:
        addresses = parse_upstreams(configured)
        _check_credentials(addresses, device.directory)
        running = _running_upstreams(device)
        addresses = parse_upstreams(one["upstream"] for one in running if "://" in one["upstream"]) or addresses
        names = ", ".join(map(_describe_route, addresses))
    except LocalError as error:
        return [from_error(_NAME, error)]
    config = device.stored.config if isinstance(device.stored, StoreSummary) else None
    source = _describe_ledger(device, addresses, None if config is None else config.ledger)
    ledger = [*source, *_describe_running(device, running)]
    if not addresses:
        return ledger
    if any(isinstance(address, PostgresAddress) for address in addresses) and find_spec("psycopg") is None:
        text = f"{names}: the PostgreSQL driver is not installed"
        return [Diagnosis(_NAME, Severity.BAD, text, "pip install 'tapmesh[postgres]'")]
    has_service = any(isinstance(address, SettlementAddress) for address in addresses)
    if not has_service and not any(one.severity is Severity.GOOD for one in source):
        return [Diagnosis(_NAME, Severity.REMARK, f"forwards to {names}; {BACKEND_ONLY_PROBLEM}", BACKEND_ONLY_REMEDY)]
    if _is_http_proxy_ignored(addresses):
        text = f"forwards to {names}, without a proxy: HTTP_PROXY does not apply to https"
        return [Diagnosis(_NAME, Severity.REMARK, text, "if this network needs the proxy, set HTTPS_PROXY too")]
    return [Diagnosis(_NAME, Severity.GOOD, f"forwards to {names}"), *ledger]


def _describe_ledger(device: ExaminedDevice, addresses: list[AnyAddress], configured: str | None) -> list[Diagnosis]:
    """Describe where the ledger's address comes from, unless that is the `upstream` setting."""
    settings, remedy = device.settings, "run 'tapmesh venue edit --ledger URL' at the office"
    off = {
        key for key in ("uplink", "mdns", "network") if not isinstance(settings, LocalError) and settings.is_off(key)
    }
    is_gateway = device.has_role(Role.GATEWAY)
    if any(isinstance(address, SettlementAddress) for address in addresses):
        return []
    if runs_ledger(addresses, [role for role in Role if device.has_role(role)]):
        return [Diagnosis(_NAME, Severity.GOOD, "runs the ledger itself")]
    if "uplink" in off:
        return [Diagnosis(_NAME, Severity.GOOD, "the uplink is switched off: other devices forward its sales")]
    if configured and (is_gateway or "network" not in off):
        return [Diagnosis(_NAME, Severity.GOOD, f"forwards to {configured}, from the venue configuration")]
    if is_gateway and not off:
        todo = f"if the ledger is elsewhere, {remedy}"
        return [Diagnosis(_NAME, Severity.REMARK, "searches this network for the ledger", todo)]
    text = "has no address for the ledger, and mDNS is off: no sale will be settled"
    return [Diagnosis(_NAME, Severity.REMARK, text, remedy)] if is_gateway else []


def _describe_running(device: ExaminedDevice, running: list[dict[str, Any]]) -> Iterator[Diagnosis]:
    settings = device.settings
    is_metered = not isinstance(settings, LocalError) and settings.is_on("metered")
    if is_metered or (any(status.get("omitted") for status in running) and not device.has_role(Role.COURIER)):
        text = (
            "the uplink is metered: other sites' sales are not downloaded, so a copy of a wristband that paid there "
            "can pay here until the ledger's standing update or a block arrives"
        )
        yield Diagnosis(_NAME, Severity.REMARK, text, "set metered = false if the data plan allows it")
    for status in running:
        if (carrier := status.get("standby")) is not None and not status["trouble"]:
            yield Diagnosis(
                _NAME, Severity.GOOD, f"on standby{carrier and f' for {carrier}'}: its own link is untested"
            )
        if status["upstream"].startswith("https:") and status["trouble"]:
            yield Diagnosis(_NAME, Severity.REMARK, status["trouble"], "check the internet connection and the address")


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


def _running_upstreams(device: ExaminedDevice) -> list[dict[str, Any]]:
    """Return the upstreams of the running program, whose flags override the settings."""
    if device.running is not None:
        with suppress(NotRunning, NoStatusResponse), connect_status(device.directory, _STATUS_TIMEOUT_S) as program:
            return list(program.request().get("upstreams") or ())
    return []
