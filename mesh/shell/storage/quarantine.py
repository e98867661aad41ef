"""Setting a damaged replica.db aside, when staff ask for it: a new one takes its place, with all that could be read.

The damaged file is renamed with its log, and nothing is deleted. A device that hears no other one sells on: it has the
venue document, and what it knew of wristbands.
"""

from __future__ import annotations

import re
from collections import deque
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import parse_genesis
from mesh.errors import LocalError, PeerError
from mesh.shell.storage.bootstrap import import_saved_bootstrap
from mesh.shell.storage.loading import read_validated_batches
from mesh.shell.storage.salvage import SalvageCounts, salvage_replica
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.files import sync_directory
from mesh.shell.system.lock import lock_directory

QUARANTINED_NAME: Final = re.compile(r"replica\.db\.damaged-(\d+)(-wal)?")


class NothingToQuarantine(LocalError):
    """replica.db is whole, or not there."""


@dataclass(frozen=True, slots=True)
class QuarantineResult:
    """Where the damaged file is now, and what the new one has of it."""

    path: Path
    salvaged: SalvageCounts


def quarantine_replica(directory: Path, root: VenueRoot) -> QuarantineResult:
    """Rename a damaged replica.db, with its log, to ``replica.db.damaged-N``, and put a sound one in its place.

    Raises :class:`NothingToQuarantine` if it is whole, and `StoreInUse` while the device runs.
    """
    path = directory / REPLICA_FILE
    with lock_directory(directory):
        if not path.exists():
            raise NothingToQuarantine(f"{path} is not there; a start makes it, and other devices fill it")
        if _is_intact(path, root):
            raise NothingToQuarantine(
                f"{path} is whole, so it stays: every entry in it was read and follows the one before it. Nothing was "
                f"changed"
            )
        taken = [
            int(found[1])
            for name in directory.iterdir()
            if (found := QUARANTINED_NAME.fullmatch(name.name)) is not None
        ]
        aside = path.with_name(f"{path.name}.damaged-{max(taken, default=0) + 1}")
        new = path.with_name(f"{path.name}.new")
        for left in directory.glob(f"{new.name}*"):
            left.unlink()  # of an attempt that was interrupted
        carried = salvage_replica(path, new, root)
        import_saved_bootstrap(directory, new, root)
        # The log first: a database that is found without its log is older than it looks, a log alone misleads nobody.
        for suffix in ("-wal", ""):
            source = path.with_name(path.name + suffix)
            if source.exists():
                source.rename(aside.with_name(aside.name + suffix))
        path.with_name(path.name + "-shm").unlink(missing_ok=True)
        new.rename(path)
        sync_directory(directory)
    return QuarantineResult(aside, carried)


def _is_intact(path: Path, root: VenueRoot) -> bool:
    """Whether everything in the file can be read and is a set of chains. A disk that refuses to be read raises."""
    try:
        with closing(BatchStore(path, Durability.PROCESS, read_only=True)) as store:
            store.check()
            for log in store.logs():
                parse_genesis(log.genesis, root)
                deque(read_validated_batches(store, log), maxlen=0)
    except (StoreDamaged, PeerError):
        return False
    return True
