"""What can still be read of a damaged replica.db, for the new one that takes its place.

Each log is taken up to its first damage: its runs are checked one by one as if a peer had sent them, with the signature
over the end of each. The rows are read here and not by `BatchStore`, which refuses a file in which anything is damaged.
"""

from __future__ import annotations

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
from mesh.errors import PeerError
from mesh.shell.storage.store import BatchStore, Durability

_READ_ONLY: Final = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY
_SELECT_LOGS: Final = "SELECT number, genesis FROM log ORDER BY number"
_SELECT_BATCHES: Final = (
    "SELECT last_seq - first_seq + 1, verified, entries FROM run JOIN branch ON branch.log = run.log AND "
    "branch.number = run.branch WHERE run.log = ? AND from_seq = 0 ORDER BY first_seq"
)


@dataclass(frozen=True, slots=True)
class SalvageCounts:
    """How much a new replica.db begins with."""

    logs: int = 0
    entries: int = 0


def salvage_replica(damaged: Path, new: Path, root: VenueRoot) -> SalvageCounts:
    """Make `new`, a replica.db with all that can be read of `damaged`; it is on the disk when this returns."""
    logs = entries = 0
    with closing(BatchStore(new, Durability.POWER_CUT)) as store:
        for log_id, genesis, runs in _readable_logs(damaged, root):
            with store.transaction():
                store.add_log(log_id, genesis)
                store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
                for run, verified in runs:
                    store.append_batch(run, 0, verified=verified)
                    entries += len(run.entries)
            logs += 1
    return SalvageCounts(logs, entries)


def _readable_logs(damaged: Path, root: VenueRoot) -> Iterator[tuple[bytes, bytes, list[tuple[EntryBatch, bool]]]]:
    """(log id, genesis, runs with whether each signature in them was checked) of every log with a sound beginning."""
    try:
        with closing(apsw.Connection(f"file:{quote(str(damaged))}", flags=_READ_ONLY)) as rows:
            for number, genesis in rows.execute(_SELECT_LOGS):
                runs = list(_readable_batches(rows, number, genesis, root))
                if runs:
                    yield entry_id(genesis)[:LOG_ID_BYTES], genesis, runs
    except apsw.Error:
        return  # what was read before the damage stands


def _readable_batches(
    rows: apsw.Connection, number: int, genesis: bytes, root: VenueRoot
) -> Iterator[tuple[EntryBatch, bool]]:
    """The runs of one log from its beginning, until one is damaged or does not follow."""
    next_seq, prev = 0, NO_PREV
    try:
        log_id, log_key = entry_id(genesis)[:LOG_ID_BYTES], parse_genesis(genesis, root).certificate.log_key
        for count, verified, blob in rows.execute(_SELECT_BATCHES, (number,)):
            run = validate_batch(log_id, split_batch(count, blob))
            if (run.first_seq, run.prev) != (next_seq, prev):
                return
            verify_tip(run, log_key)
            yield run, bool(verified)
            next_seq, prev = run.last_seq + 1, run.tip_id
    except (apsw.Error, PeerError):
        return
