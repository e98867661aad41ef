"""The dead-letter list for operators: taps that a backend rejects or fails on while it accepts others."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import apsw

from gateway.settlement.database import BUSY_MS, select
from gateway.upstreams.addresses import display_name
from mesh.errors import StorageError
from mesh.redaction import redact

_LIST: Final = "SELECT address, name, card, answer FROM refused JOIN worth USING (name) ORDER BY address, change"


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """An undelivered tap, with the backend's error."""

    upstream: str
    tap: str
    wristband: str
    reason: str


def read_dead_letters(path: Path) -> list[DeadLetter]:
    """Return the dead letters of all backends from the file at `path`, which a running program may have open."""
    if not path.exists():
        return []
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as db:
            db.set_busy_timeout(BUSY_MS)
            rows = select(db, _LIST)
    except apsw.Error as error:
        raise StorageError(f"{path} cannot be read ({error})") from error
    return [
        DeadLetter(display_name(key), tap.hex(), wristband.hex(), redact(reason))
        for key, tap, wristband, reason in rows
    ]
