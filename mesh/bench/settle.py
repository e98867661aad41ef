"""`tapmesh bench settle`: ingestion throughput of the settlement ledger, without a network.

Entries arrive as a gateway sends them: log by log, in uploads of the maximum size. Only the ledger's work is timed,
with each upload durable before the next. Signature verification is timed afterwards.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from gateway.settlement.service import find_bad_signatures
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.bench.machine import describe_machine
from mesh.bench.workload import BenchVenue, WorkloadSize
from mesh.core.chain import encode_batch
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import UPSTREAM_BATCH_BYTES_MAX, VERIFY_ENTRIES_PER_STEP_MAX
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability

ENTRIES_PER_LOG: Final = 625
READERS_MAX: Final = 40
TAPS_PER_CARD: Final = 17


def measure_settle(entries: int, report: Callable[[str], None]) -> dict[str, Any]:
    """Run the benchmark and return its JSON result. Raise `LocalError` if the ledger's totals are wrong."""
    logs = max(20, entries // ENTRIES_PER_LOG)
    size = WorkloadSize(entries, logs, entries // TAPS_PER_CARD, entries // 5000, min(READERS_MAX, logs))
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        report(f"signing {size.entries:,} entries of {size.logs:,} logs over {size.cards:,} wristbands")
        venue = BenchVenue(Path(scratch))
        gateway = venue.device("gateway", Role.GATEWAY)
        venue.fill(gateway, size, seed=1)
        with (
            closing(BatchStore(gateway / REPLICA_FILE, Durability.PROCESS, read_only=True)) as store,
            closing(SqliteLedger(Path(scratch) / "settlement.db", venue.root)) as ledger,
        ):
            return _measure(size, store, ledger, report)


def _measure(
    size: WorkloadSize, store: BatchStore, ledger: SqliteLedger, report: Callable[[str], None]
) -> dict[str, Any]:
    posting_s, cpu_s, last_rate = 0.0, 0.0, 0.0
    for upload in _uploads(store):
        began, cpu_began = time.perf_counter(), time.process_time()
        ledger.accept(upload)
        elapsed_s = time.perf_counter() - began
        posting_s, cpu_s = posting_s + elapsed_s, cpu_s + time.process_time() - cpu_began
        last_rate = sum(batch.count for batch in upload) / elapsed_s
    totals = ledger.totals()
    if (totals.entries, totals.cards, totals.balanced) != (size.entries, size.cards, True):
        raise LocalError(f"the measurement is invalid: the ledger has {totals}, and {size} was sent")
    report("all entries are posted; verifying their signatures")
    began = time.perf_counter()
    while work := ledger.next_unverified(VERIFY_ENTRIES_PER_STEP_MAX):
        ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))
    return {
        "entries_per_s": round(size.entries / posting_s),
        "last_batch_entries_per_s": round(last_rate),
        "verified_entries_per_s": round(size.entries / (posting_s + time.perf_counter() - began)),
        "cpu_us_per_entry": round(1e6 * cpu_s / size.entries, 1),
        "entries": size.entries,
        "logs": size.logs,
        "cards": size.cards,
        "machine": describe_machine(),
    }


def _uploads(store: BatchStore) -> Iterator[list[OfferedBatch]]:
    """Group the stored batches into uploads of the largest size that the service accepts."""
    upload: list[OfferedBatch] = []
    bytes_left = UPSTREAM_BATCH_BYTES_MAX
    for batch in _stored_batches(store):
        if len(batch.blob) > bytes_left:
            yield upload
            upload, bytes_left = [], UPSTREAM_BATCH_BYTES_MAX
        upload.append(batch)
        bytes_left -= len(batch.blob)
    yield upload


def _stored_batches(store: BatchStore) -> Iterable[OfferedBatch]:
    for log in store.logs():
        for entries in store.runs(log.log_id):
            yield OfferedBatch(log.log_id, len(entries), encode_batch(entries))
