"""`tapmesh bench settle`: how fast the settlement service's ledger takes a night in, without a network.

The entries come as a gateway sends them: log after log, in batches of the largest size. Only the ledger's own work is
timed, with each batch durable on this machine's disk before the next one; then the check of every signature.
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


def measure_settle(entries: int, say: Callable[[str], None]) -> dict[str, Any]:
    """Run the measurement; the result is what `--json` prints. LocalError if the ledger does not hold what was sent."""
    logs = max(20, entries // ENTRIES_PER_LOG)
    scale = WorkloadSize(entries, logs, entries // TAPS_PER_CARD, entries // 5000, min(READERS_MAX, logs))
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        say(f"signing {scale.entries:,} entries of {scale.logs:,} logs over {scale.cards:,} wristbands")
        bench = BenchVenue(Path(scratch))
        gateway = bench.device("gateway", Role.GATEWAY)
        bench.fill(gateway, scale, seed=1)
        with (
            closing(BatchStore(gateway / REPLICA_FILE, Durability.PROCESS, read_only=True)) as held,
            closing(SqliteLedger(Path(scratch) / "settlement.db", bench.root)) as ledger,
        ):
            return _measure(scale, held, ledger, say)


def _measure(scale: WorkloadSize, held: BatchStore, ledger: SqliteLedger, say: Callable[[str], None]) -> dict[str, Any]:
    booked_s, cpu_s, last = 0.0, 0.0, 0.0
    for batch in _uploads(held):
        began, cpu_began = time.perf_counter(), time.process_time()
        ledger.accept(batch)
        took_s = time.perf_counter() - began
        booked_s, cpu_s = booked_s + took_s, cpu_s + time.process_time() - cpu_began
        last = sum(run.count for run in batch) / took_s
    totals = ledger.totals()
    if (totals.entries, totals.cards, totals.balanced) != (scale.entries, scale.cards, True):
        raise LocalError(f"the measurement does not count: the ledger has {totals}, and {scale} was sent")
    say("all entries are booked; now their signatures are checked")
    began = time.perf_counter()
    while work := ledger.next_unverified(VERIFY_ENTRIES_PER_STEP_MAX):
        ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))
    return {
        "entries_per_s": round(scale.entries / booked_s),
        "last_batch_entries_per_s": round(last),
        "verified_entries_per_s": round(scale.entries / (booked_s + time.perf_counter() - began)),
        "cpu_us_per_entry": round(1e6 * cpu_s / scale.entries, 1),
        "entries": scale.entries,
        "logs": scale.logs,
        "cards": scale.cards,
        "machine": describe_machine(),
    }


def _uploads(held: BatchStore) -> Iterator[list[OfferedBatch]]:
    """All that the gateway holds, in bodies as large as the service takes."""
    batch: list[OfferedBatch] = []
    left = UPSTREAM_BATCH_BYTES_MAX
    for run in _stored_batches(held):
        if len(run.blob) > left:
            yield batch
            batch, left = [], UPSTREAM_BATCH_BYTES_MAX
        batch.append(run)
        left -= len(run.blob)
    yield batch


def _stored_batches(held: BatchStore) -> Iterable[OfferedBatch]:
    for log in held.logs():
        for entries in held.runs(log.log_id):
            yield OfferedBatch(log.log_id, len(entries), encode_batch(entries))
