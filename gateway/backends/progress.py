"""Snapshots of the backends' cursors, from which `gateway resend --since` finds where to start.

The wall clock may have been wrong at any snapshot, or be wrong now. Resending too much is harmless, so a snapshot is
dated as late as any reading of the clock allows, using the uptime, which cannot be set.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

import apsw

from gateway.settlement.storage.database import select
from mesh.core.row_format import RowFormat
from mesh.shell.system.runtime import SYSTEM_RUNTIME

SNAPSHOT_TABLE: Final = """
CREATE TABLE IF NOT EXISTS cursor_snapshot (
    number INTEGER PRIMARY KEY, address TEXT NOT NULL, told INTEGER NOT NULL,
    unix_s REAL NOT NULL, boot_id TEXT NOT NULL, uptime_s REAL NOT NULL
);
CREATE INDEX IF NOT EXISTS cursor_snapshot_address ON cursor_snapshot (address);
CREATE TABLE IF NOT EXISTS last_rewind (address TEXT PRIMARY KEY, unix_ms INTEGER NOT NULL, told INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS doubt (address TEXT PRIMARY KEY, change INTEGER NOT NULL);
"""
SNAPSHOT_INTERVAL_S: Final = 60.0
"""The resolution of `resend --since`."""
_SELECT: Final = "SELECT told, unix_s, boot_id, uptime_s FROM cursor_snapshot WHERE address = ? ORDER BY number"


class Clocks(NamedTuple):
    unix_s: float
    boot_id: str
    uptime_s: float

    def since(self, earlier: Clocks) -> float:
        """Return the least time that can have passed since an earlier reading."""
        is_same_boot = self.boot_id == earlier.boot_id and self.uptime_s >= earlier.uptime_s
        return self.uptime_s - earlier.uptime_s if is_same_boot else self.uptime_s


_CLOCKS_ROW: Final = RowFormat(Clocks, ("unix_s", "boot_id", "uptime_s"))


def read_clocks() -> Clocks:
    boot_id, uptime_ms = SYSTEM_RUNTIME.since_start()
    return Clocks(SYSTEM_RUNTIME.unix_ms() / 1000, boot_id, uptime_ms / 1000)


def cursor_before(snapshots: Iterable[tuple[int, Clocks]], since_s: float, now: Clocks) -> int:
    """Return the last cursor that was certainly reached before Unix time `since_s`, from snapshots in order."""
    cursor, latest_s, previous = 0, 0.0, None
    for reached, clocks in snapshots:
        by_previous_s = 0.0 if previous is None else latest_s + clocks.since(previous)
        latest_s, previous = max(clocks.unix_s, by_previous_s), clocks
        if max(latest_s, now.unix_s - now.since(clocks)) > since_s:
            break
        cursor = reached
    return cursor


def record_snapshot(db: apsw.Connection, address: str, cursor: int) -> None:
    """Record a backend's cursor, unless that was done within the interval."""
    now = read_clocks()
    newest = select(db, f"{_SELECT} DESC LIMIT 1", (address,))
    if not newest or now.since(_CLOCKS_ROW.decode(newest[0][1:])) >= SNAPSHOT_INTERVAL_S:
        db.execute(
            "INSERT INTO cursor_snapshot VALUES (NULL, ?, ?, ?, ?, ?)", (address, cursor, *_CLOCKS_ROW.encode(now))
        )


def find_cursor(db: apsw.Connection, address: str, since_s: float) -> int:
    snapshots = ((cursor, _CLOCKS_ROW.decode(clocks)) for cursor, *clocks in select(db, _SELECT, (address,)))
    return cursor_before(snapshots, since_s, read_clocks())


def rewind(db: apsw.Connection, address: str, cursor: int) -> None:
    """Move a backend's cursor back, never forward. Its snapshots follow, or a later resend could skip lost events."""
    record = "INSERT OR REPLACE INTO last_rewind SELECT address, ?, told FROM backend WHERE address = ? AND told > ?"
    db.execute(record, (SYSTEM_RUNTIME.unix_ms(), address, cursor))
    db.execute("DELETE FROM doubt WHERE address = ? AND change > ?", (address, cursor))
    for table in ("backend", "cursor_snapshot"):
        db.execute(f"UPDATE {table} SET told = ?1 WHERE address = ?2 AND told > ?1", (cursor, address))
