"""Decides where a device forwards to. `tapmesh gateway run` and `tapmesh doctor` share these rules. No I/O."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

from gateway.upstreams.addresses import AnyAddress, parse_upstreams
from gateway.upstreams.settlement import BadUpstream, SettlementAddress
from mesh.core.kinds import Role
from mesh.payments.formats.ledger_address import LEDGER_PORT
from mesh.payments.service.program import ProgramOptions
from mesh.shell.net.network import Endpoint

LOOPBACK: Final = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class GatewayPlan:
    upstreams: list[AnyAddress]
    ledger: Endpoint | None
    """The listening address of the gateway's own ledger, if it runs one."""
    has_default_port: bool
    """If True, the ledger takes a free port when its own is in use."""


def plan_upstreams(options: ProgramOptions) -> list[AnyAddress]:
    """Parse the `upstream` setting, or raise `BadUpstream`."""
    addresses = parse_upstreams(options.upstreams)
    if addresses and not options.uplink:
        raise BadUpstream(
            f"the uplink is switched off, but `upstream` names {addresses[0]}. Remove one of the settings"
        )
    return addresses


def runs_ledger(addresses: Iterable[AnyAddress], roles: Collection[Role]) -> bool:
    """True if `gateway run` runs the ledger itself."""
    has_roles = Role.GATEWAY in roles and Role.SETTLEMENT in roles
    return has_roles and not any(isinstance(address, SettlementAddress) for address in addresses)


def plan_gateway(options: ProgramOptions, roles: Collection[Role], ledger_listen: Endpoint | None) -> GatewayPlan:
    """Plan `gateway run` before its store is open, or raise `LocalError`."""
    upstreams = plan_upstreams(options)
    if not runs_ledger(upstreams, roles):
        return GatewayPlan(upstreams, None, has_default_port=False)
    host = options.settings().listen.host if options.network else LOOPBACK
    return GatewayPlan(upstreams, ledger_listen or Endpoint(host, LEDGER_PORT), has_default_port=ledger_listen is None)
