"""An event directory as the `Office` of :mod:`mesh.office.payouts.procedure`, and the writing of bank files."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_BYTES_MAX
from mesh.office.manager import open_manager
from mesh.office.payouts.procedure import Entries, Export, Heads
from mesh.shell.devices.device import require_edit_quota
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.service.night import open_holdings
from mesh.shell.storage.own_logs import LogWriter
from mesh.shell.system.files import write_new_file
from mesh.shell.system.garbage_collector import collect_closed_devices
from mesh.views.night.holdings import Holdings


@dataclass(frozen=True, slots=True)
class DirectoryOffice:
    """The caller supplies the connections. All methods block, and must be called outside trio."""

    venue: Path
    sync: Callable[[], None]
    ledger_heads: Callable[[], Heads]

    def holdings(self) -> AbstractContextManager[Holdings]:
        collect_closed_devices()
        return open_holdings(self.venue / MANAGER_DIRECTORY)

    def append(self, entries: Entries) -> None:
        if entries:
            collect_closed_devices()
            trio.run(self._append, [EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries])

    async def _append(self, drafts: list[EntryDraft]) -> None:
        async with open_manager(self.venue) as manager:
            if any(draft.kind == Kind.BANK_PAYOUT for draft in drafts):
                require_edit_quota(manager.usage(Lane.CONTROL))
            for batch in _batches(drafts):
                await manager.with_pen(partial(LogWriter.append_all, drafts=batch))
            await manager.checkpoints.wait_until_saved()


def _batches(drafts: Iterable[EntryDraft]) -> Iterator[list[EntryDraft]]:
    """Split drafts into commits that fit one batch, with room for the log's genesis."""
    batch, size_bytes = list[EntryDraft](), 0
    for draft in drafts:
        entry_bytes = len(draft.body) + ENTRY_BYTES_MAX - ENTRY_BODY_BYTES_MAX
        if len(batch) == BATCH_ENTRIES_MAX - 1 or size_bytes + entry_bytes > BATCH_BYTES_MAX - ENTRY_BYTES_MAX:
            yield batch
            batch, size_bytes = [], 0
        batch.append(draft)
        size_bytes += entry_bytes
    yield batch


def prepare_directory(directory: Path) -> None:
    """Make sure that bank files can be written, before a run is released. Raises `LocalError`."""
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise LocalError(f"{directory} cannot be created: {error.strerror}. Nothing was changed") from error
    if not os.access(directory, os.W_OK | os.X_OK):
        raise LocalError(f"{directory} is not writable. Nothing was changed")


def write_bank_files(directory: Path, export: Export) -> list[Path]:
    """Write files that only their owner can read. An existing file is kept, and must have the same contents."""
    contents = {} if export.files is None else {"xml": export.files.xml, "csv": export.files.csv}
    paths = {directory / f"payouts-{export.run.name}.{suffix}": data for suffix, data in contents.items() if data}
    for path, data in paths.items():
        if not (path.is_file() and os.access(path, os.R_OK) and path.read_bytes() == data):
            write_new_file(path, data, private=True)
    return list(paths)
