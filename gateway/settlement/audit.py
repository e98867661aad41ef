"""Checking a ledger: everything in it is a function of its entries, so book them all again and compare."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final

from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.report import ledger_report
from gateway.settlement.service import find_bad_signatures
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch
from mesh.errors import LocalError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, VERIFY_ENTRIES_PER_STEP_MAX

BATCHES_PER_TRANSACTION: Final = 64
"""Booked in one transaction: some thousand entries."""
REBUILD_NEEDED: Final = (
    "this ledger was booked by an earlier version of tapmesh, and some entries count otherwise today. Its entries are "
    "all there: start the settlement service once, and it books them anew"
)


class LedgerOutdated(LocalError):
    """There is nothing to compare yet: the books follow from the entries by other rules than those of today."""


@dataclass(frozen=True, slots=True)
class AuditResult:
    """The outcome: `differences` name what the ledger says otherwise than its own entries do."""

    entries: int
    differences: tuple[str, ...]


def audit(directory: Path, root: VenueRoot) -> AuditResult:
    """Book every entry of the ledger in `directory` again, check every signature, and compare. Reads only.

    Raises :class:`LedgerOutdated` where the service has not started since an update."""
    with tempfile.TemporaryDirectory() as scratch:
        held = SqliteLedger(directory / DATABASE_FILE, root, read_only=True)
        again = SqliteLedger(Path(scratch) / DATABASE_FILE, root)
        try:
            if not held.is_up_to_date:
                raise LedgerOutdated(REBUILD_NEEDED)
            differences = _replay(held, again)
            before, after = ledger_report(held), ledger_report(again)
            differences += [
                f"{name}: the ledger says {before[name]}, its entries say {after[name]}"
                for name in before
                if name not in {"epoch", "verified"} and before[name] != after[name]
            ]
            if _stock_from_entries(held) != _stock_from_entries(again):
                differences.append("stock: what the bars sold is not what their entries say")
            if held.heads() != again.heads():
                differences.append("heads: the ledger's heads are not those of its entries")
            return AuditResult(again.totals().entries, tuple(differences))
        finally:
            held.close()
            again.close()


def _stock_from_entries(ledger: SqliteLedger) -> list[tuple[object, ...]]:
    """The stock without the orders of the online shop, which are in no entry."""
    return [
        (shelf.bar, shelf.product, shelf.delivered, [taker for taker in shelf.line if isinstance(taker[0], int)])
        for shelf in ledger.stock()
    ]


def _replay(held: SqliteLedger, again: SqliteLedger) -> list[str]:
    differences = []
    again.disable_quotas()
    runs = _stored_batches(held)
    while batch := list(islice(runs, BATCHES_PER_TRANSACTION)):
        for run, outcome in zip(batch, again.accept(batch), strict=True):
            if outcome.code is not BatchStatus.ACCEPTED:
                differences.append(f"log {run.log_id.hex()} does not hold together: {outcome.sentence or 'a gap'}")
    again.heed(held.refused_forks())
    while work := again.next_unverified(VERIFY_ENTRIES_PER_STEP_MAX):
        again.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))
    return differences


def _stored_batches(held: SqliteLedger) -> Iterator[OfferedBatch]:
    for chain in held.chains():
        piece: list[bytes] = []
        for entry in chain.entries:
            full = len(piece) >= BATCH_ENTRIES_MAX // 2 or sum(map(len, piece)) > BATCH_BYTES_MAX // 2
            if full and not find_bad_signatures(0, piece[-1:], chain.log_key):
                # A run ends at an entry that verifies; one whose signature is bad goes with the next that is good.
                yield OfferedBatch(chain.log_id, len(piece), encode_batch(piece))
                piece = []
            piece.append(entry)
        yield OfferedBatch(chain.log_id, len(piece), encode_batch(piece))
