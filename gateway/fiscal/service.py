"""Loads what the fiscal commands share from the outbox: API clients, settings and processed sales."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from gateway.fiscal import client as api
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, NotSetUp, ProcessedSale
from gateway.fiscal.receipt import system_vat_codes
from gateway.fiscal.records import Declared
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.settings import Settings, read_settings
from gateway.fiscal.setup import key_path, read_key
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.web.http import Request, Response

# Keys of the outbox's configuration table.
API: Final = "api"
SETTINGS: Final = "settings"
ZONE: Final = "time zone"
ABANDONED_LOGS: Final = "logs given up"

type OnResponse = Callable[[Response | api.RequestFailure], None]


@dataclass(frozen=True, slots=True)
class _LeasedTransport:
    """Checks the lease immediately before each request, and reports its outcome."""

    transport: api.ApiTransport
    check_lease: Callable[[], None]
    on_response: OnResponse

    async def send(self, request: Request) -> Response | api.RequestFailure:
        self.check_lease()
        response = await self.transport.send(request)
        self.on_response(response)
        return response


@dataclass(frozen=True, slots=True)
class ClientFactory:
    """Creates API clients that share one token and one throttle."""

    new_transport: Callable[[], api.ApiTransport]
    tokens: api.TokenCache
    throttle: api.ApiThrottle

    def client(self) -> api.FiscalClient:
        return api.FiscalClient(self.new_transport(), self.tokens, self.throttle)


def make_client_factory(
    outbox: FiscalOutbox,
    address: str,
    key: Path,
    timeout_s: float = api.REQUEST_TIMEOUT_S,
    on_response: OnResponse = lambda response: None,
) -> ClientFactory:
    """Read the API key from the file `key`. No connection is opened yet."""

    def new_transport() -> api.ApiTransport:
        transport = api.HttpsTransport(api.parse_api_address(address), timeout_s)
        return _LeasedTransport(transport, outbox.check_lease, on_response)

    throttle = api.ApiThrottle(SYSTEM_RUNTIME.jitter, SYSTEM_RUNTIME.unix_ms)
    return ClientFactory(new_transport, api.TokenCache(read_key(key), new_transport(), throttle), throttle)


def load_client_factory(
    outbox: FiscalOutbox,
    directory: Path,
    timeout_s: float = api.REQUEST_TIMEOUT_S,
    on_response: OnResponse = lambda response: None,
) -> ClientFactory:
    """Return a factory for the configured API, or raise :class:`NotSetUp`."""
    address = outbox.fact(API)
    if address is None:
        raise NotSetUp(f"no fiscal API was set up in {directory} yet: run 'tapmesh fiscal setup' first")
    return make_client_factory(outbox, address, key_path(directory), timeout_s, on_response)


def open_sales(
    outbox: FiscalOutbox, directory: Path, root: VenueRoot, *, allows_read_only: bool = False
) -> tuple[LedgerSalesSource, dict[bytes, ProcessedSale]]:
    """Return a reader of the ledger's sales, and the processed ones by nonce. Refresh the reader before use."""
    processed = {sale.nonce: sale for sale in outbox.sales()}
    ledger = LedgerSalesSource(
        directory, root, SYSTEM_RUNTIME.unix_ms, processed.values(), allows_read_only=allows_read_only
    )
    ledger.abandoned_logs = frozenset(map(bytes.fromhex, outbox.read_set(ABANDONED_LOGS)))
    return ledger, processed


def load_settings(outbox: FiscalOutbox) -> Settings:
    return read_settings(json.loads(outbox.fact(SETTINGS) or "{}"))


def load_register_config(outbox: FiscalOutbox, system: FiscalSystem, root: VenueRoot) -> Declared:
    name = outbox.fact(ZONE) or "Europe/Paris"
    try:
        zone = ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError) as error:
        raise LocalError(f"unknown time zone {name!r}: is the tzdata package installed?") from error
    settings = load_settings(outbox)
    return Declared(system.register, zone, system_vat_codes(system.rates, settings.exemption), settings, root.is_test)
