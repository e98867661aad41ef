"""Loads the entries of other stores and of ledgers into a device, whether or not its program is running.

The loader reads the receiver's stores beside it. Entries that are there already are skipped, so a load is idempotent
and resumable. The others are verified, passed on in bounded requests (`entry_import`), and then looked up again,
so that nothing is dropped unreported.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.formatting.labels import format_entries
from mesh.payments.running.device import open_device
from mesh.payments.service.spool import RequestRejected, submit
from mesh.payments.storage.salvage import SourceFile, SourceLog
from mesh.payments.storage.stored_state import StoredState
from mesh.payments.storage.stores import STORE_FILES, open_stores
from mesh.payments.storage.surviving import split_windows, verify_entries
from mesh.replication.events import BatchImported
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, REQUEST_BYTES_MAX, encode_request, import_entries
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.lock import StoreInUse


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

    def describe_failures(self) -> Iterator[str]:
        yield from sorted(self.problems)
        for device, count in self.invalid.items():
            yield (
                f"{device.name!r} has {format_entries(count, 'damaged or forged')}; later entries of the same log "
                "reach the ledger only with an intact copy"
            )
        for device, count in self.refused.items():
            cause = "it is over its quota, or a log has too many gaps or forks"
            yield f"{device.name!r} has {format_entries(count, 'refused')}: {cause}"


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
    result.untrusted = _count_untrusted(directory, {log.genesis.entry for log in logs})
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
            for window in split_windows(log.entries):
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


def _count_untrusted(directory: Path, geneses: set[bytes]) -> Counter[DeviceCertificate]:
    """Count the entries after a cutoff in the logs with these geneses. Telemetry needs no manager's attention."""
    counts = Counter[DeviceCertificate]()
    with open_stores(directory) as stores:
        receiver = StoredState.of_closes(stores)
    for log_id, genesis in receiver.geneses.items():
        trust = receiver.views.trust.log_trust(log_id)
        if trust.revoked and genesis.entry in geneses and genesis.lane is not Lane.TELEMETRY:
            counts[genesis.certificate] += receiver.logs[log_id].entries - 1 - (trust.counted_to or 0)
    return +counts
