"""Loads the entries of other stores and of ledgers into a device, whether or not its program is running.

The loader reads the receiver's stores beside it. Entries that are there already are skipped, so a load is idempotent
and resumable. The others are verified, passed on in bounded requests (`entry_import`), and then looked up again,
so that nothing is dropped unreported.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, validate_batch
from mesh.core.entry import decode_entry, verify_signature
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.running.device import open_device
from mesh.payments.service.spool import RequestRejected, submit
from mesh.payments.storage.read_only import STORE_FILES, StoreInspector
from mesh.payments.storage.salvage import SourceFile, SourceLog
from mesh.replication.events import BatchImported
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, REQUEST_BYTES_MAX, encode_request, import_entries
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.lock import StoreInUse

_WINDOW_ENTRIES: Final = 128
"""The receiver applies this many entries without yielding to a tap."""
_HEADER_BYTES_MAX: Final = 5
"""The CBOR header of an entry in a batch."""


@dataclass(slots=True)
class LoadResult:
    """Numbers of entries; the counters are by author."""

    new: int = 0
    invalid: Counter[DeviceCertificate] = field(default_factory=Counter)
    refused: Counter[DeviceCertificate] = field(default_factory=Counter)
    """Valid, but beyond a quota or a log's limit of branches."""
    untrusted: Counter[DeviceCertificate] = field(default_factory=Counter)
    """Stored, now or earlier, but after a revocation's cutoff."""
    problems: set[str] = field(default_factory=set)
    """What could not be read."""


async def load_entries(
    files: Sequence[Path], directory: Path, root: VenueRoot, on_progress: Callable[[int, int], None]
) -> LoadResult:
    """Load `files` into the device in `directory`. `on_progress` gets the entries read so far, and their total."""
    result = LoadResult()
    async with AsyncExitStack() as stack:
        sources = [stack.enter_context(closing(SourceFile(path, result.problems.add))) for path in files]
        # Control logs go first, so that revocations precede the entries that they invalidate.
        logs = sorted((log for source in sources for log in source.logs(root)), key=lambda log: log.genesis.lane)
        if not logs:
            return result
        deliver = await _open_receiver(directory, stack)
        open_store = partial(BatchStore, durability=Durability.PROCESS, read_only=True)
        stores = [stack.enter_context(closing(open_store(directory / name))) for name in STORE_FILES]
        await _Loader(stores, deliver, result).load(logs, on_progress)
    result.untrusted = _count_untrusted(StoreInspector(root, directory), {log.genesis.entry for log in logs})
    return result


async def _open_receiver(directory: Path, stack: AsyncExitStack) -> Callable[[bytes], Awaitable[object]]:
    async def send_to_program(request: bytes) -> None:
        try:
            await trio.to_thread.run_sync(submit, directory, ENTRIES_SUFFIX, request, abandon_on_cancel=True)
        except RequestRejected as error:
            raise RequestRejected(f"{error}. Any entries that were loaded before this are kept") from error

    try:
        device = await stack.enter_async_context(open_device(directory))
    except StoreInUse:
        return send_to_program

    async def store(request: bytes) -> None:
        await import_entries(device, request)
        await device.checkpoints.wait_until_saved()

    return store


@dataclass(slots=True)
class _Loader:
    stores: Sequence[BatchStore]
    deliver: Callable[[bytes], Awaitable[object]]
    result: LoadResult
    pending: list[BatchImported] = field(default_factory=list)
    pending_entries: set[bytes] = field(default_factory=set)
    pending_bytes: int = 0

    async def load(self, logs: Sequence[SourceLog], on_progress: Callable[[int, int], None]) -> None:
        done, total = 0, sum(log.length for log in logs)
        for log in logs:
            log_id = decode_entry(log.genesis.entry).log_id
            for window in _windows(log.entries):
                missing = [entry for entry in self._missing(log_id, window) if entry not in self.pending_entries]
                batches, invalid = verify_entries(log.genesis, missing)
                self.result.invalid.update([log.genesis.certificate] * invalid)
                for batch in batches:
                    await self._add(BatchImported(log.genesis, batch))
                done += len(window)
                on_progress(done, max(done, total))
                await trio.lowlevel.checkpoint()
        await self._flush()

    async def _add(self, batch: BatchImported) -> None:
        self.pending.append(batch)
        self.pending_entries.update(batch.run.entries)
        self.pending_bytes += len(batch.genesis.entry) + sum(map(len, batch.run.entries))
        if self.pending_bytes >= REQUEST_BYTES_MAX // 2:
            await self._flush()

    async def _flush(self) -> None:
        if self.pending:
            await self.deliver(encode_request(self.pending))
        for batch in self.pending:
            refused = len(self._missing(batch.run.log_id, list(enumerate(batch.run.entries, batch.run.first_seq))))
            self.result.refused.update([batch.genesis.certificate] * refused)
            self.result.new += len(batch.run.entries) - refused
        self.pending, self.pending_entries, self.pending_bytes = [], set(), 0

    def _missing(self, log_id: bytes, window: Sequence[tuple[int, bytes]]) -> list[bytes]:
        """Return the entries of a sorted window that the receiver does not store."""
        missing = dict.fromkeys(entry for _, entry in window)
        first_seq, last_seq = (min(seq, ENTRY_SEQ_MAX) for seq, _ in (window[0], window[-1]))
        for store in self.stores:
            for entry in store.read_around(log_id, first_seq, last_seq):
                missing.pop(entry, None)
        return list(missing)


def _windows(entries: Iterable[tuple[int, bytes]]) -> Iterator[list[tuple[int, bytes]]]:
    """Split (seq, entry) pairs into sorted lists that each fit into a batch."""
    window: list[tuple[int, bytes]] = []
    size = 0
    for seq, entry in entries:
        if len(window) == _WINDOW_ENTRIES or (window and size + len(entry) + _HEADER_BYTES_MAX > BATCH_BYTES_MAX):
            yield sorted(window)
            window, size = [], 0
        window.append((seq, entry))
        size += len(entry) + _HEADER_BYTES_MAX
    if window:
        yield sorted(window)


def verify_entries(genesis: Genesis, entries: Sequence[bytes]) -> tuple[list[EntryBatch], int]:
    """Arrange a log's entries, in order of seq, into authentic batches. Also return the number of invalid entries.

    An entry with a bad signature is kept only if a valid one links to it. That is its author's fault, and the
    receiver then distrusts the rest of the log, as if a peer had sent it.
    """
    log_id, signed = decode_entry(genesis.entry).log_id, set[bytes]()
    chains: list[list[bytes]] = []
    by_tip: dict[tuple[int, bytes], list[bytes]] = {}
    for data in entries:
        with suppress(PeerError):
            if (entry := decode_entry(data)).log_id != log_id:
                continue
            if (chain := by_tip.pop((entry.seq - 1, entry.prev), None)) is None:
                chains.append(chain := [])
            chain.append(data)
            by_tip[entry.seq, entry.id] = chain
            verify_signature(data, genesis.certificate.log_key)
            signed.add(data)
    for chain in chains:
        while chain and chain[-1] not in signed:
            chain.pop()
    batches = [replace(validate_batch(log_id, chain), is_signed=signed.issuperset(chain)) for chain in chains if chain]
    return batches, len(entries) - len(signed)


def _count_untrusted(receiver: StoreInspector, geneses: set[bytes]) -> Counter[DeviceCertificate]:
    """Count the entries after a cutoff in the logs with these geneses. Telemetry needs no manager's attention."""
    logs, counts = receiver.logs(measure=False), Counter[DeviceCertificate]()
    trust = receiver.trust(logs, receiver.trust_evidence(logs))
    for log in logs:
        if log.genesis and log.genesis.entry in geneses and log.genesis.lane is not Lane.TELEMETRY:
            status = trust.log_trust(log.log_id)
            counts[log.genesis.certificate] += log.entries - 1 - (status.counted_to or 0) if status.revoked else 0
    return +counts
