"""Quarantine of a damaged replica.db (`tapmesh device set-aside`).

The damaged file is renamed, never deleted. Its replacement gets each log up to the first damage, validated as if a
peer had sent it, so an isolated device can keep selling.
"""

import re
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.payments.storage.stores import check_store
from mesh.payments.storage.surviving import copy_surviving
from mesh.shell.storage.bootstrap import import_saved_bootstrap
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.files import sync_directory
from mesh.shell.system.lock import lock_directory

QUARANTINED_NAME: Final = re.compile(r"replica\.db\.damaged-(\d+)(-wal)?")


class NothingToQuarantine(LocalError):
    """replica.db is intact or does not exist."""


@dataclass(frozen=True, slots=True)
class QuarantineResult:
    """The damaged file's new path, and how much was recovered from it."""

    path: Path
    salvaged_logs: int
    salvaged_entries: int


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
        with suppress(StoreDamaged):  # An I/O error propagates, because it is no reason to quarantine a file.
            check_store(path, root)
            raise NothingToQuarantine(
                f"{path} is intact: every entry is readable and correctly linked. Nothing was changed"
            )
        used_numbers = [int(found[1]) for one in directory.iterdir() if (found := QUARANTINED_NAME.fullmatch(one.name))]
        quarantined = path.with_name(f"{path.name}.damaged-{max(used_numbers, default=0) + 1}")
        new = path.with_name(f"{path.name}.new")
        for leftover in directory.glob(f"{new.name}*"):
            leftover.unlink()  # From an interrupted attempt.
        copy_surviving(path, new, root, only_prefixes=True)
        with closing(BatchStore(new, Durability.POWER_CUT)) as store:
            result = QuarantineResult(quarantined, len(store.logs()), store.size()[0])
        import_saved_bootstrap(directory, new, root)
        # Move the WAL first: a quarantined database without it would be silently stale, while a lone WAL is harmless.
        for suffix in ("-wal", ""):
            source = path.with_name(path.name + suffix)
            if source.exists():
                source.rename(quarantined.with_name(quarantined.name + suffix))
        path.with_name(path.name + "-shm").unlink(missing_ok=True)
        new.rename(path)
        sync_directory(directory)
    return result
