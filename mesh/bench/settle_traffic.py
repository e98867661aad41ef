"""The uploads that `tapmesh bench settle` posts."""

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from typing import Final

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.bench.festival.layout import DeviceName, FestivalSize
from mesh.bench.festival.run import prepare_festival
from mesh.bench.workload import BenchVenue, WorkloadSize
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Role
from mesh.limits import UPSTREAM_BATCH_BYTES_MAX
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability

ENTRIES_PER_LOG: Final = 625
READERS_MAX: Final = 40
TAPS_PER_CARD: Final = 17
FESTIVAL_ENTRIES_PER_SALE: Final = 2.5


@dataclass(frozen=True, slots=True)
class Traffic:
    """A venue's uploads, and what its ledger must contain after them."""

    root: VenueRoot
    uploads: list[list[OfferedBatch]]
    entries: int
    logs: int
    cards: int
    is_live: bool = False
    """True if the service has time to verify each upload's signatures before the next arrives."""


def backlog_traffic(scratch: Path, entries: int, report: Callable[[str], None]) -> Traffic:
    """Return taps as a gateway sends them after an outage: log by log, in uploads of the maximum size."""
    logs = max(20, entries // ENTRIES_PER_LOG)
    size = WorkloadSize(entries, logs, entries // TAPS_PER_CARD, entries // 5000, min(READERS_MAX, logs))
    report(f"signing {size.entries:,} entries of {size.logs:,} logs over {size.cards:,} wristbands")
    venue = BenchVenue(scratch)
    gateway = venue.device("gateway", Role.GATEWAY)
    venue.publish(gateway)
    venue.fill(gateway, size, seed=1)
    with closing(BatchStore(gateway / REPLICA_FILE, Durability.PROCESS, read_only=True)) as store:
        stored_logs = store.logs()
        batches = [_offer(log.log_id, batch) for log in stored_logs for batch in store.runs(log.log_id)]
    stored_entries = sum(batch.count for batch in batches)
    return Traffic(venue.root, list(_largest_uploads(batches)), stored_entries, len(stored_logs), size.cards)


def live_traffic(scratch: Path, entries: int, upload_entries: int, report: Callable[[str], None]) -> Traffic:
    """Return about `entries` entries of the reference festival, with receipts and stock, oldest first."""
    size = FestivalSize(max(1000, round(entries / FESTIVAL_ENTRIES_PER_SALE)))
    directory = prepare_festival(scratch, size, report).device(DeviceName.SETTLEMENT)
    root, _ = read_device_certificates(directory)
    with closing(SqliteLedger(directory / DATABASE_FILE, root, read_only=True)) as ledger:
        totals = ledger.totals()
        logs = [map(decode_entry, chain.entries) for chain in ledger.chains()]
    in_order = heapq.merge(*logs, key=lambda entry: entry.time_ms)
    uploads = []
    for page in batched(in_order, upload_entries):
        by_log: defaultdict[bytes, list[bytes]] = defaultdict(list)
        for entry in page:
            by_log[entry.log_id].append(entry.data)
        uploads.append([_offer(log_id, batch) for log_id, batch in by_log.items()])
    return Traffic(root, uploads, totals.entries, totals.logs, totals.cards, is_live=True)


def _offer(log_id: bytes, entries: list[bytes]) -> OfferedBatch:
    return OfferedBatch(log_id, len(entries), encode_batch(entries))


def _largest_uploads(batches: Iterable[OfferedBatch]) -> Iterator[list[OfferedBatch]]:
    upload: list[OfferedBatch] = []
    bytes_left = UPSTREAM_BATCH_BYTES_MAX
    for batch in batches:
        if len(batch.blob) > bytes_left:
            yield upload
            upload, bytes_left = [], UPSTREAM_BATCH_BYTES_MAX
        upload.append(batch)
        bytes_left -= len(batch.blob)
    yield upload
