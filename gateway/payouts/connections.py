"""The office's connections for a payout run: the devices on its network, and the settlement service."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trio

from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.commands.publish import sync_with_devices
from mesh.errors import PeerError
from mesh.payouts.procedure import Heads
from mesh.payouts.runs import PayoutRefused
from mesh.shell.identity.keys import load_identity
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.office.payouts import DirectoryOffice
from mesh.shell.system.garbage_collector import collect_closed_devices


def connect_office(venue: Path, network: Mapping[str, Any], ledger: SettlementAddress | None = None) -> DirectoryOffice:
    """`network` has the arguments of `sync_with_devices`. Only an export needs `ledger`."""

    def sync() -> None:
        collect_closed_devices()
        sync_with_devices(venue, **network, quiet=True)

    def ledger_heads() -> Heads:
        assert ledger is not None
        return trio.run(_fetch_manager_heads, venue, ledger)

    return DirectoryOffice(venue, sync, ledger_heads)


async def _fetch_manager_heads(venue: Path, address: SettlementAddress) -> Heads:
    revoked = {statement.serial for statement in open_authority(venue / AUTHORITY_DIRECTORY).revocations()}
    client = SettlementClient(load_identity(venue / MANAGER_DIRECTORY), address, is_revoked=revoked.__contains__)
    try:
        response = await client.manager_heads()
    except PeerError as error:
        raise PayoutRefused(
            f"the ledger at {address} could not be asked whether another office has paid ({error}). No file was "
            "written. Check --ledger, and that the settlement service is running and up to date"
        ) from error
    finally:
        await client.close()
    return {log.log_id: log.heads for log in response.logs}
