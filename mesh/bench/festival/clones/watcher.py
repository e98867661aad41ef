"""Watches a running bar's store for the entries that expose copies.

Taps cannot do that: one that comes too early pays, and any tap makes the bar's link fetch sooner than it would have.
"""

from __future__ import annotations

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
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.shell.storage.store import REPLICA_FILE

_POLL_S: Final = 0.1
_NEW_BATCHES: Final = "SELECT number, last_seq - first_seq + 1, entries FROM run WHERE number > ? ORDER BY number"


class StoreWatcher:
    def __init__(self, bar: Path) -> None:
        self._uri = f"{(bar / REPLICA_FILE).absolute().as_uri()}?mode=ro"
        self._arrivals = defaultdict[bytes, list[tuple[int, float]]](list)
        """By wristband: the seq of each record that the bar has learnt of, and when."""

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
                        for card, seq in _records_in(entry):
                            self._arrivals[card].append((seq, trio.current_time()))

    async def until_exposed(self, copy: Wristband) -> float:
        """Wait until the bar knows of a later record of this wristband, and return the time at which it arrived."""
        while True:
            for seq, arrived_s in self._arrivals[copy.card]:
                if seq > copy.seq:
                    return arrived_s
            await trio.sleep(_POLL_S)


def _records_in(entry: Entry) -> Iterator[tuple[bytes, int]]:
    """Yield the wristband and the seq of each record that an entry tells of."""
    if entry.kind == Kind.TAP:
        record = decode_record(decode_tap(entry.body).written[:RECORD_BYTES])
        yield record.card, record.seq
