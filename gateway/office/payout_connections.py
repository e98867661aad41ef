"""The office's connections for a payout run: the devices on its network, and the settlement service."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.settlement_api import HeadsResponse
from gateway.upstreams.discovery import discover_ledgers
from gateway.upstreams.settlement import SettlementAddress, SettlementClient, parse_upstream
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.office.payouts.directory import DirectoryOffice, LedgerOrigin
from mesh.office.payouts.procedure import Heads
from mesh.office.payouts.runs import PayoutRefused
from mesh.office.state import load_office
from mesh.payments.remedies import option
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import load_identity

_SEARCH_S: Final = 15.0


def connect_office(
    venue: Path, sync_with: Callable[[str | None], object], ledger: str | None, interface: str | None, *, mdns: bool
) -> DirectoryOffice:
    """`sync_with` syncs, given the ledger's address. Without `ledger`, an export finds it as a gateway does."""
    given = parse_upstream(ledger) if ledger else None
    origin = LedgerOrigin()

    def sync() -> None:
        sync_with(ledger)

    def ledger_heads() -> Heads:
        nonlocal ledger, origin
        address = given or trio.run(partial(find_ledger, venue, interface, mdns=mdns))
        ledger = str(address)  # The next sync then needs no gateway.
        response, is_original = trio.run(_fetch_manager_heads, venue, address)
        origin = LedgerOrigin(response.epoch, is_original)
        return {log.log_id: log.heads for log in response.logs}

    return DirectoryOffice(venue, sync, ledger_heads, lambda: origin)


async def find_ledger(venue: Path, interface: str | None, *, mdns: bool) -> SettlementAddress:
    """Return the address in the venue configuration, or else discover the event's only settlement service.

    Offices that asked different ledgers could both pay, so this does not choose among several.
    """
    if configured := (await load_office(venue, read_only=True)).config.ledger:
        return parse_upstream(configured)
    active = open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
    services = {device.serial for device in active if Role.SETTLEMENT in device.roles}
    found: list[SettlementAddress] = []

    async def on_verified(address: SettlementAddress, serial: int) -> None:
        found.append(address)
        search.cancel()

    if mdns and len(services) == 1:
        identity = load_identity(venue / MANAGER_DIRECTORY)
        with trio.move_on_after(_SEARCH_S) as search:
            await discover_ledgers(identity, interface, on_verified, is_revoked=lambda serial: serial not in services)
    if not found:
        cause = "the event has several ledgers" if len(services) > 1 else "no ledger was found on this network"
        where = option("with --ledger", "in this form")
        raise PayoutRefused(cause, ". No file was written. Give the address of the running settlement service ", where)
    return found[0]


async def _fetch_manager_heads(venue: Path, address: SettlementAddress) -> tuple[HeadsResponse, bool]:
    """Also return whether the ledger is known not to be a copy."""
    revoked = {statement.serial for statement in open_authority(venue / AUTHORITY_DIRECTORY).revocations()}
    client = SettlementClient(load_identity(venue / MANAGER_DIRECTORY), address, is_revoked=revoked.__contains__)
    try:
        return await client.manager_heads(), (await client.report("/v1/status")).get("is_original") is True
    except PeerError as error:
        raise PayoutRefused(
            f"the ledger at {address} could not be asked whether another office has paid ({error}). No file was "
            "written. Check ",
            option("--ledger", "the ledger's address"),
            ", and that the settlement service is running and up to date",
        ) from error
    finally:
        await client.close()
