"""Decides where a device forwards to. `tapmesh gateway run` and `tapmesh doctor` share these rules. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from gateway.upstreams.addresses import AnyAddress, parse_upstreams
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.kinds import Role
from mesh.payments.formats.ledger_address import LEDGER_PORT
from mesh.payments.service.program import ProgramOptions
from mesh.payments.views.config.document import VenueConfig
from mesh.shell.net.network import Endpoint

LOOPBACK: Final = "127.0.0.1"


class LedgerSource(Enum):
    """The origin of the settlement service's address, in order of precedence."""

    SETTINGS = auto()
    """`upstream` names a settlement service, or the device is not a gateway."""
    OWN = auto()
    """The device has the settlement role, and runs the ledger itself."""
    CONFIGURATION = auto()
    MDNS = auto()
    NONE = auto()
    """mDNS is off, so the gateway waits for an address in the venue configuration."""


@dataclass(frozen=True, slots=True)
class UpstreamPlan:
    addresses: list[AnyAddress]
    """The parsed `upstream` setting."""
    source: LedgerSource
    configured: str | None = None
    """The address in the venue configuration, if that is the source."""

    @property
    def searches(self) -> bool:
        """True if the ledger's address can change while the program runs."""
        return self.source not in {LedgerSource.SETTINGS, LedgerSource.OWN}


@dataclass(frozen=True, slots=True)
class GatewayPlan:
    upstreams: UpstreamPlan
    ledger: Endpoint | None
    """The listening address of the gateway's own ledger, if it runs one."""
    has_default_port: bool
    """If True, the ledger takes a free port when its own is in use."""


def plan_upstreams(
    urls: Iterable[str], roles: Collection[Role], config: VenueConfig | None, *, mdns: bool
) -> UpstreamPlan:
    """Plan the forwarding for the `upstream` setting `urls`, or raise `BadUpstream`."""
    addresses = parse_upstreams(urls)
    if Role.GATEWAY not in roles or any(isinstance(address, SettlementAddress) for address in addresses):
        return UpstreamPlan(addresses, LedgerSource.SETTINGS)
    if Role.SETTLEMENT in roles:
        return UpstreamPlan(addresses, LedgerSource.OWN)
    if config is not None and config.ledger:
        return UpstreamPlan(addresses, LedgerSource.CONFIGURATION, config.ledger)
    return UpstreamPlan(addresses, LedgerSource.MDNS if mdns else LedgerSource.NONE)


def plan_gateway(options: ProgramOptions, roles: Collection[Role], ledger_listen: Endpoint | None) -> GatewayPlan:
    """Plan `gateway run` before its store is open, or raise `LocalError`."""
    upstreams = plan_upstreams(options.upstreams, roles, None, mdns=options.mdns and options.network)
    if upstreams.source is not LedgerSource.OWN:
        return GatewayPlan(upstreams, None, has_default_port=False)
    host = options.settings().listen.host if options.network else LOOPBACK
    return GatewayPlan(upstreams, ledger_listen or Endpoint(host, LEDGER_PORT), has_default_port=ledger_listen is None)
