"""The cash payouts and replacements that a manager's PIN allowed."""

from contextlib import suppress
from typing import NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Operation
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.override import Override, Waived, decode_override
from mesh.payments.entries.reissue_override import decode_reissue_override


class RecordedOverride(NamedTuple):
    time_ms: int
    log_id: bytes
    seq: int
    override: Override


class OverridesView:
    """Untrusted entries are included, because one counts only beside a valid tap of its own log."""

    def __init__(self, tables: Tables) -> None:
        self._entries: Table[tuple[int, bytes, int, int, bytes]] = tables.open("overrides", decode=tuple)
        """The time, log id, seq, kind and body, by entry id."""

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a selling device's money log. A malformed entry is ignored."""
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] in {Kind.OVERRIDE, Kind.REISSUE_OVERRIDE}:
                with suppress(PeerError):
                    _decode(fields[KIND], fields[BODY])
                    self._entries[entry_id] = fields[TIME_MS], batch.log_id, fields[SEQ], fields[KIND], fields[BODY]

    def all(self) -> list[RecordedOverride]:
        """Return the overrides, oldest first."""
        rows = sorted(row for _, row in self._entries.items())
        return [RecordedOverride(time_ms, log, seq, _decode(kind, body)) for time_ms, log, seq, kind, body in rows]

    def unapproved(self) -> set[tuple[bytes, bytes]]:
        """Return the log and id of each tap that lacked the ledger. Only the log that has a tap can say that of it."""
        return {(one.log_id, one.override.tap_id) for one in self.all() if Waived.LEDGER in one.override.waived}


def _decode(kind: int, body: bytes) -> Override:
    if kind == Kind.OVERRIDE:
        return decode_override(body)
    earlier = decode_reissue_override(body)  # It names no tap.
    return Override(b"", Operation.REISSUE, earlier.wristband, earlier.amount_minor, earlier.cashier, Waived.PROOF)
