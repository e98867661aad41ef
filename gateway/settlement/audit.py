"""Audits a ledger by replaying its entries into a scratch ledger and comparing the two."""

import tempfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from typing import Final

from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.service import check_signatures
from gateway.settlement.opening import locate_ledger
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch
from mesh.core.entry import find_bad_signatures
from mesh.errors import LocalError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, VERIFY_ENTRIES_PER_STEP_MAX
from mesh.progress import show_step

BATCHES_PER_TRANSACTION: Final = 64


class LedgerOutdated(LocalError):
    """The ledger was posted under older rules, and must be rebuilt before it can be audited."""


@dataclass(frozen=True, slots=True)
class AuditResult:
    """The number of entries replayed, and a description of each discrepancy."""

    entries: int
    differences: tuple[str, ...]


def audit(directory: Path, root: VenueRoot) -> AuditResult:
    """Audit the ledger of a settlement service's directory: see :func:`audit_ledger`."""
    with locate_ledger(directory, root).read() as ledger:
        return audit_ledger(ledger)


def audit_ledger(original: VenueLedger) -> AuditResult:
    """Replay and verify every entry of a ledger, without modifying it.

    Raises :class:`LedgerOutdated` if the service has not rebuilt the ledger since an upgrade.
    """
    if not original.is_up_to_date:
        raise LedgerOutdated(REBUILD_NEEDED)
    with (
        tempfile.TemporaryDirectory() as scratch,
        closing(SqliteLedger(Path(scratch) / DATABASE_FILE, original.root)) as rebuilt,
    ):
        differences = _replay(original, rebuilt)
        before, after = (
            ledger_report(ledger) | {"posted": ledger.reports.posted_by_device()} for ledger in (original, rebuilt)
        )
        differences += [
            f"{name}: stored as {before[name]}, but recomputed as {after[name]}"
            for name in before
            if name not in {"epoch", "verified"} and before[name] != after[name]
        ]
        if _stock_from_entries(original) != _stock_from_entries(rebuilt):
            differences.append("stock: the recorded sales do not match the entries")
        if original.heads() != rebuilt.heads():
            differences.append("heads: the stored heads do not match the entries")
        return AuditResult(rebuilt.totals().entries, tuple(differences))


def _stock_from_entries(ledger: VenueLedger) -> list[tuple[object, ...]]:
    """Return the stock without online shop orders, which cannot be replayed from entries."""
    return [
        (stock.bar, stock.product, stock.delivered, [item for item in stock.line if isinstance(item[0], int)])
        for stock in ledger.reports.stock()
    ]


def _replay(original: VenueLedger, rebuilt: VenueLedger) -> list[str]:
    differences = []
    rebuilt.disable_quotas()
    batches = _stored_batches(original)
    for upload in batched(batches, BATCHES_PER_TRANSACTION):
        for batch, result in zip(upload, rebuilt.accept(upload), strict=True):
            if result.code is not BatchStatus.ACCEPTED:
                differences.append(f"log {batch.log_id.hex()} is inconsistent: {result.sentence or 'a gap'}")
    rebuilt.heed(original.refused_forks())
    total = rebuilt.count_unverified()
    with show_step("Verifying signatures") as update:
        while work := rebuilt.next_unverified_logs(VERIFY_ENTRIES_PER_STEP_MAX):
            rebuilt.mark_all_verified(check_signatures(work))
            update(total - rebuilt.count_unverified(), total)
    return differences


def _stored_batches(original: VenueLedger) -> Iterator[OfferedBatch]:
    for chain in original.chains():
        pending: list[bytes] = []
        for entry in chain.entries:
            full = len(pending) >= BATCH_ENTRIES_MAX // 2 or sum(map(len, pending)) > BATCH_BYTES_MAX // 2
            if full and not find_bad_signatures(0, pending[-1:], chain.log_key):
                # A batch must end at a valid signature, so an entry with a bad one stays with its successor.
                yield OfferedBatch(chain.log_id, len(pending), encode_batch(pending))
                pending = []
            pending.append(entry)
        yield OfferedBatch(chain.log_id, len(pending), encode_batch(pending))
