"""Tests a ledger address before the office publishes it."""

from pathlib import Path

from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.errors import PeerError
from mesh.payments.formats.ledger_address import parse_ledger_address
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.identity.keys import load_identity


async def check_ledger_address(venue: Path, typed: str | None) -> str:
    """Return a warning if an address was typed and this office does not reach the event's ledger there, or else ""."""
    if not (typed and typed.strip()):
        return ""
    address = parse_upstream(parse_ledger_address(typed))
    try:
        await SettlementClient(load_identity(venue / MANAGER_DIRECTORY), address).identify()
    except PeerError as error:
        return f"this office does not reach the ledger at {address} ({error.__cause__ or error}). Check the address"
    return ""
