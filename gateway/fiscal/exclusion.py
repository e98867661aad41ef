"""Mutual exclusion of the machines that share a ledger on PostgreSQL, and detection of a stale outbox.

Only the holder of the venue's fiscal lease sends requests. An outbox is current only if it served the lease's previous
turn to its end, so the turn is written to the outbox only when it ends: a copy made earlier cannot name it. In every
other case, including a crash, the systems are marked as unverified, and the agent compares each with the API's records
before it sends another.
"""

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

from gateway.fiscal.outbox import FiscalOutbox
from gateway.fiscal.resources import ApiResource
from gateway.fiscal.setup import PREEXISTING_SYSTEMS
from gateway.fiscal.state import Chain
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.fiscal_connection import FiscalConnection, FiscalLease
from gateway.settlement.storage.store import wait_briefly
from mesh.commands.running import run_interruptible
from mesh.core.certificate import VenueRoot
from mesh.shell.system.log_levels import Level
from mesh.values import replace

# Keys of the outbox's configuration table.
UNVERIFIED_SYSTEMS: Final = "unverified systems"
_LAST_TURN: Final = "last lease"


@asynccontextmanager
async def exclude_other_machines(
    connection: FiscalConnection,
    outbox: FiscalOutbox,
    on_waiting: Callable[[str, Level], None],
    *,
    creates_ledger: bool,
) -> AsyncIterator[None]:
    """Hold the lease during the block. Losing it cancels the block, and raises `LedgerUnavailable`."""
    with closing(connection):
        async with connection.hold_lease(on_waiting, creates_ledger=creates_ledger) as lease:
            outbox.lease = lease
            if lease is not None:
                _detect_staleness(outbox, lease)
            try:
                yield
            finally:
                outbox.flush()
                if lease is not None:
                    outbox.keep_fact(_LAST_TURN, json.dumps([lease.generation, lease.history]))


def run_exclusively[Result](
    directory: Path, root: VenueRoot, outbox: FiscalOutbox, work: Callable[[], Awaitable[Result]]
) -> Result:
    """Run a command's `work` under the lease, or raise `LocalError` if another process keeps it."""

    async def run() -> Result:
        on_waiting = wait_briefly(
            "Nothing was sent: the database must be running, and this venue's fiscal agent stopped on every machine"
        )
        connection = locate_ledger(directory, root).connect_fiscal()
        async with exclude_other_machines(connection, outbox, on_waiting, creates_ledger=True):
            return await work()

    return run_interruptible(run)


def adopt_resets(outbox: FiscalOutbox, listed: Sequence[ApiResource]) -> None:
    """Replace each unverified system for which another machine's `tapmesh fiscal reset` has created a successor."""
    unverified = outbox.read_set(UNVERIFIED_SYSTEMS)
    numbers = {system.id: system.producer[0] for system in listed}
    newest = {system.producer[0]: system for system in sorted(listed, key=lambda system: system.producer[1])}
    for old in outbox.active_systems():
        new = newest[numbers[old.id]] if old.id in numbers else None
        if old.id in unverified and new is not None and new.id != old.id:
            unverified.add(new.id)
            outbox.write_set(UNVERIFIED_SYSTEMS, unverified)
            outbox.replace_system(old, replace(old, id=new.id, generation=new.producer[1], chain=Chain(new.id)), ())
    active = {system.id for system in outbox.active_systems()}
    outbox.write_set(UNVERIFIED_SYSTEMS, unverified & active)


def _detect_staleness(outbox: FiscalOutbox, lease: FiscalLease) -> None:
    generation, history = json.loads(outbox.fact(_LAST_TURN) or '[0, ""]')
    if (generation + 1, history) != (lease.generation, lease.history):
        outbox.write_set(UNVERIFIED_SYSTEMS, (system.id for system in outbox.active_systems()))
    if generation + 1 < lease.generation:
        # The other agent uses this lease, which proves that it has stopped: --take-over is not needed.
        outbox.write_set(PREEXISTING_SYSTEMS, ())
