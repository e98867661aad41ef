"""The dead-letter list for operators: taps and sales that a backend rejects or fails on while it accepts others."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import apsw

from gateway.settlement.storage.database import BUSY_MS, select
from gateway.upstreams.addresses import display_name
from mesh.errors import StorageError
from mesh.redaction import redact

_TAPS: Final = "SELECT address, name, card, answer FROM refused JOIN worth USING (name) ORDER BY address, change"
_SALES: Final = "SELECT address, name, answer FROM refused JOIN sale USING (name) ORDER BY address, change"
_HAS_SALES: Final = "SELECT 1 FROM sqlite_schema WHERE name = 'sale'"


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """An undelivered tap, with the backend's error."""

    upstream: str
    tap: str
    wristband: str
    reason: str

    def __str__(self) -> str:
        return f"tap {self.tap}, wristband {self.wristband}: {self.reason}"

    def fields(self) -> dict[str, str]:
        return {"upstream": self.upstream, "tap": self.tap, "wristband": self.wristband, "reason": self.reason}


@dataclass(frozen=True, slots=True)
class SaleDeadLetter:
    """An undelivered sale, with the backend's error."""

    upstream: str
    sale: str
    reason: str

    def __str__(self) -> str:
        return f"sale {self.sale}: {self.reason}"

    def fields(self) -> dict[str, str]:
        return {"upstream": self.upstream, "sale": self.sale, "reason": self.reason}


def read_dead_letters(path: Path) -> list[DeadLetter | SaleDeadLetter]:
    """Return the dead letters of all backends from the file at `path`, which a running program may have open."""
    if not path.exists():
        return []
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as db:
            db.set_busy_timeout(BUSY_MS)
            taps, sales = select(db, _TAPS), select(db, _SALES) if select(db, _HAS_SALES) else []
    except apsw.Error as error:
        raise StorageError(f"{path} cannot be read ({error})") from error
    return [
        *(DeadLetter(display_name(key), tap.hex(), card.hex(), redact(reason)) for key, tap, card, reason in taps),
        *(SaleDeadLetter(display_name(key), sale.hex(), redact(reason)) for key, sale, reason in sales),
    ]
