"""Watches a running bar's store for the entries that expose copies.

Taps cannot do that: one that comes too early pays, and any tap makes the bar's link fetch sooner than it would have.
"""

import sqlite3
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import trio

from mesh.bench.festival.trading import Wristband
from mesh.core.chain import split_batch
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind
from mesh.payments.entries.standings import decode_standing, decode_standing_update
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, WRISTBAND_ID_BYTES, decode_record
from mesh.shell.storage.store import REPLICA_FILE

_POLL_S: Final = 0.1
_NEW_BATCHES: Final = "SELECT number, last_seq - first_seq + 1, entries FROM run WHERE number > ? ORDER BY number"


class StoreWatcher:
    def __init__(self, bar: Path) -> None:
        self._uri = f"{(bar / REPLICA_FILE).absolute().as_uri()}?mode=ro"
        self._arrivals = defaultdict[bytes, list[tuple[range, float]]](list)
        """By wristband: the seqs that an entry shows to be outdated, and when it arrived."""
        self._has_polled = trio.Event()

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Note what arrives from now on, until cancelled."""
        with closing(sqlite3.connect(self._uri, uri=True)) as store:
            (newest,) = store.execute("SELECT max(number) FROM run").fetchone()
            task_status.started()
            while True:
                await trio.sleep(_POLL_S)
                for number, count, blob in store.execute(_NEW_BATCHES, (newest,)).fetchall():
                    newest = number
                    for entry in map(decode_entry, split_batch(count, blob)):
                        for card, seqs in _outdated_by(entry):
                            self._arrivals[card].append((seqs, trio.current_time()))
                self._has_polled.set()

    async def catch_up(self) -> None:
        """Wait until everything that the bar has stored by now is noted."""
        self._has_polled = trio.Event()
        await self._has_polled.wait()

    def exposed_at(self, copy: Wristband) -> float | None:
        """Return the time at which an entry that exposes this copy arrived, if any has."""
        return next((arrived_s for seqs, arrived_s in self._arrivals[copy.card] if copy.seq in seqs), None)

    async def until_exposed(self, copy: Wristband) -> float:
        """Wait until the bar stores an entry that exposes this copy, and return the time at which it arrived."""
        while True:
            if (arrived_s := self.exposed_at(copy)) is not None:
                return arrived_s
            await trio.sleep(_POLL_S)


def _outdated_by(entry: Entry) -> Iterator[tuple[bytes, range]]:
    """Yield wristbands, each with the seqs that the entry shows to be outdated. Generated histories never fork."""
    if entry.kind == Kind.TAP:
        record = decode_record(decode_tap(entry.body).written[:RECORD_BYTES])
        yield record.card, range(record.seq - 1, record.seq)
    elif entry.kind == Kind.STANDINGS:
        for row in decode_standing_update(entry.body).rows:
            yield row[:WRISTBAND_ID_BYTES], range(decode_standing(row[WRISTBAND_ID_BYTES:]).seq)
