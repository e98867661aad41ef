"""The dead-letter list for operators: taps and sales that a backend rejects or fails on while it accepts others."""

import json
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import apsw

from gateway.settlement.storage.database import BUSY_MS, select
from gateway.upstreams.addresses import display_name
from mesh.errors import StorageError
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute
from mesh.redaction import redact

_TAPS: Final = "SELECT address, name, card, answer FROM refused JOIN worth USING (name) ORDER BY address, change"
_SALES: Final = "SELECT address, name, answer FROM refused JOIN sale USING (name) ORDER BY address, change"
_PAYLOADS: Final = "SELECT name, payload FROM refused_payload WHERE name IN (SELECT name FROM refused)"


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """An undelivered tap or sale, with the backend's last response."""

    upstream: str
    ids: dict[str, str]
    """Those of the tap and its wristband, or that of the sale."""
    reason: str
    payload: bytes | None
    """The body of a webhook request with only this event. An earlier release's dead letter gets it when retried."""

    def __str__(self) -> str:
        heading = ", ".join(f"{name} {value}" for name, value in self.ids.items())
        if self.payload is None:
            return f"{heading}: {self.reason}"
        fields = self.fields()
        amount = Currency(fields["payload"]["currency"], fields["payload"]["decimals"]).format(fields["amount_minor"])
        time = format_local_minute(round(1000 * datetime.fromisoformat(fields["time"]).timestamp()))
        return f"{heading}: {self.reason}\n  {amount} at {fields['bar']}, {time}\n  Payload: {self.payload.decode()}"

    def fields(self) -> dict[str, Any]:
        fields: dict[str, Any] = {"upstream": self.upstream, **self.ids, "reason": self.reason}
        if self.payload is not None:
            payload = json.loads(self.payload)
            (event,) = payload["events"] or payload["sales"]
            amount_minor = event["total" if "sale" in self.ids else "amount"]
            fields |= {"time": event["time"], "bar": event["bar"], "amount_minor": amount_minor, "payload": payload}
        return fields


def read_dead_letters(path: Path) -> list[DeadLetter]:
    """Return the dead letters of all backends from the file at `path`, which a running program may have open."""
    if not path.exists():
        return []
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as db:
            db.set_busy_timeout(BUSY_MS)
            taps = select(db, _TAPS)
            sales = select(db, _SALES) if db.table_exists(None, "sale") else []
            payloads = dict(select(db, _PAYLOADS)) if db.table_exists(None, "refused_payload") else {}
    except apsw.Error as error:
        raise StorageError(f"{path} cannot be read ({error})") from error

    def build(key: str, name: bytes, reason: str, **ids: str) -> DeadLetter:
        return DeadLetter(display_name(key), ids, redact(reason), payloads.get(name))

    return [
        *(build(key, tap, reason, tap=tap.hex(), wristband=card.hex()) for key, tap, card, reason in taps),
        *(build(key, sale, reason, sale=sale.hex()) for key, sale, reason in sales),
    ]
