"""Quarantine of a damaged replica.db (`tapmesh device set-aside`).

The damaged file is renamed, never deleted. Its replacement gets each log up to the first damage, validated as if a
peer had sent it, so an isolated device can keep selling. Salvage uses plain SQL, because `BatchStore` refuses a
damaged file.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import quote

import apsw

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id
from mesh.errors import LocalError, PeerError
from mesh.shell.storage.bootstrap import import_saved_bootstrap
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.files import sync_directory
from mesh.shell.system.lock import lock_directory

QUARANTINED_NAME: Final = re.compile(r"replica\.db\.damaged-(\d+)(-wal)?")
_READ_ONLY: Final = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY
_SELECT_LOGS: Final = "SELECT number, genesis FROM log ORDER BY number"
_SELECT_BATCHES: Final = (
    "SELECT last_seq - first_seq + 1, verified, entries FROM run JOIN branch ON branch.log = run.log AND "
    "branch.number = run.branch WHERE run.log = ? AND from_seq = 0 ORDER BY first_seq"
)


class NothingToQuarantine(LocalError):
    """replica.db is intact or does not exist."""


@dataclass(frozen=True, slots=True)
class SalvageCounts:
    logs: int = 0
    entries: int = 0


@dataclass(frozen=True, slots=True)
class QuarantineResult:
    """The damaged file's new path, and how much was recovered from it."""

    path: Path
    salvaged: SalvageCounts


def quarantine_replica(directory: Path, root: VenueRoot) -> QuarantineResult:
    """Rename a damaged replica.db and its WAL to ``replica.db.damaged-N``, and install a salvaged replacement.

    Raises :class:`NothingToQuarantine`, or `StoreInUse` if the device is running.
    """
    path = directory / REPLICA_FILE
    with lock_directory(directory):
        if not path.exists():
            raise NothingToQuarantine(
                f"{path} does not exist; the next start creates it and syncs it from other devices"
            )
        if _is_intact(path, root):
            raise NothingToQuarantine(
                f"{path} is intact: every entry is readable and correctly linked. Nothing was changed"
            )
        used_numbers = [
            int(found[1])
            for name in directory.iterdir()
            if (found := QUARANTINED_NAME.fullmatch(name.name)) is not None
        ]
        quarantined = path.with_name(f"{path.name}.damaged-{max(used_numbers, default=0) + 1}")
        new = path.with_name(f"{path.name}.new")
        for leftover in directory.glob(f"{new.name}*"):
            leftover.unlink()  # From an interrupted attempt.
        salvaged = salvage_replica(path, new, root)
        import_saved_bootstrap(directory, new, root)
        # Move the WAL first: a quarantined database without it would be silently stale, while a lone WAL is harmless.
        for suffix in ("-wal", ""):
            source = path.with_name(path.name + suffix)
            if source.exists():
                source.rename(quarantined.with_name(quarantined.name + suffix))
        path.with_name(path.name + "-shm").unlink(missing_ok=True)
        new.rename(path)
        sync_directory(directory)
    return QuarantineResult(quarantined, salvaged)


def _is_intact(path: Path, root: VenueRoot) -> bool:
    """Return True if the file is readable and all its hash chains are valid. I/O errors propagate."""
    try:
        with closing(BatchStore(path, Durability.PROCESS, read_only=True)) as store:
            store.check()
            for log in store.logs():
                parse_genesis(log.genesis, root)
                deque(LogReplay(store, log).batches(), maxlen=0)
    except (StoreDamaged, PeerError):
        return False
    return True


def salvage_replica(damaged: Path, new: Path, root: VenueRoot) -> SalvageCounts:
    """Durably create the store `new` with everything that is readable in `damaged`."""
    logs = entries = 0
    with closing(BatchStore(new, Durability.POWER_CUT)) as store:
        for log_id, genesis, batches in _readable_logs(damaged, root):
            with store.transaction():
                store.add_log(log_id, genesis)
                store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
                for batch, verified in batches:
                    store.append_batch(batch, 0, verified=verified)
                    entries += len(batch.entries)
            logs += 1
    return SalvageCounts(logs, entries)


def _readable_logs(damaged: Path, root: VenueRoot) -> Iterator[tuple[bytes, bytes, list[tuple[EntryBatch, bool]]]]:
    """Yield (log id, genesis, batches) for each log that has a valid prefix."""
    try:
        with closing(apsw.Connection(f"file:{quote(str(damaged))}", flags=_READ_ONLY)) as db:
            for number, genesis in db.execute(_SELECT_LOGS):
                batches = list(_readable_batches(db, number, genesis, root))
                if batches:
                    yield entry_id(genesis)[:LOG_ID_BYTES], genesis, batches
    except apsw.Error:
        return  # Keep what was read before the damage.


def _readable_batches(
    db: apsw.Connection, number: int, genesis: bytes, root: VenueRoot
) -> Iterator[tuple[EntryBatch, bool]]:
    """Yield (batch, all signatures verified) from the start of a log up to the first damage."""
    next_seq, prev = 0, NO_PREV
    try:
        log_id, log_key = entry_id(genesis)[:LOG_ID_BYTES], parse_genesis(genesis, root).certificate.log_key
        for count, verified, blob in db.execute(_SELECT_BATCHES, (number,)):
            batch = validate_batch(log_id, split_batch(count, blob))
            if (batch.first_seq, batch.prev) != (next_seq, prev):
                return
            verify_tip(batch, log_key)
            yield batch, bool(verified)
            next_seq, prev = batch.last_seq + 1, batch.tip_id
    except (apsw.Error, PeerError):
        return
