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
from mesh.shell.storage.bootstrap import add_kept_starter
from mesh.shell.storage.loading import check_log
from mesh.shell.storage.salvage import Carried, carry_over
from mesh.shell.storage.store import REPLICA_FILE, Durability, RunStore
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.files import sync_directory
from mesh.shell.system.lock import exclusive

ASIDE: Final = re.compile(r"replica\.db\.damaged-(\d+)(-wal)?")


class NothingToSetAside(LocalError):
    """replica.db is whole, or not there."""


@dataclass(frozen=True, slots=True)
class SetAside:
    """Where the damaged file is now, and what the new one has of it."""

    path: Path
    carried: Carried


def set_replica_aside(directory: Path, root: VenueRoot) -> SetAside:
    """Rename a damaged replica.db, with its log, to ``replica.db.damaged-N``, and put a sound one in its place.

    Raises :class:`NothingToSetAside` if it is whole, and `StoreInUse` while the device runs.
    """
    path = directory / REPLICA_FILE
    with exclusive(directory):
        if not path.exists():
            raise NothingToSetAside(f"{path} is not there; a start makes it, and other devices fill it")
        if _is_whole(path, root):
            raise NothingToSetAside(
                f"{path} is whole, so it stays: every entry in it was read and follows the one before it. Nothing was "
                f"changed"
            )
        taken = [int(found[1]) for name in directory.iterdir() if (found := ASIDE.fullmatch(name.name)) is not None]
        aside = path.with_name(f"{path.name}.damaged-{max(taken, default=0) + 1}")
        new = path.with_name(f"{path.name}.new")
        for left in directory.glob(f"{new.name}*"):
            left.unlink()  # of an attempt that was interrupted
        carried = carry_over(path, new, root)
        add_kept_starter(directory, new, root)
        # The log first: a database that is found without its log is older than it looks, a log alone misleads nobody.
        for suffix in ("-wal", ""):
            source = path.with_name(path.name + suffix)
            if source.exists():
                source.rename(aside.with_name(aside.name + suffix))
        path.with_name(path.name + "-shm").unlink(missing_ok=True)
        new.rename(path)
        sync_directory(directory)
    return SetAside(aside, carried)


def _is_whole(path: Path, root: VenueRoot) -> bool:
    """Whether everything in the file can be read and is a set of chains. A disk that refuses to be read raises."""
    try:
        with closing(RunStore(path, Durability.PROCESS, read_only=True)) as store:
            store.check()
            for log in store.logs():
                parse_genesis(log.genesis, root)
                deque(check_log(store, log), maxlen=0)
    except (StoreDamaged, PeerError):
        return False
    return True
