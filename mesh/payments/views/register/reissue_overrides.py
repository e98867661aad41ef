"""The replacements of wristbands that managers allowed without an access code."""

from contextlib import suppress
from typing import NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.reissue_override import ReissueOverride, decode_reissue_override


class RecordedOverride(NamedTuple):
    time_ms: int
    log_id: bytes
    seq: int
    override: ReissueOverride


class ReissueOverridesView:
    """Untrusted entries are included, because the list only informs the office."""

    def __init__(self, tables: Tables) -> None:
        self._entries: Table[tuple[int, bytes, int, bytes]] = tables.open("reissue overrides", decode=tuple)
        """The time, log id, seq and body, by entry id."""

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a selling device's money log. A malformed entry is ignored."""
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] == Kind.REISSUE_OVERRIDE:
                with suppress(PeerError):
                    decode_reissue_override(fields[BODY])
                    self._entries[entry_id] = fields[TIME_MS], batch.log_id, fields[SEQ], fields[BODY]

    def all(self) -> list[RecordedOverride]:
        """Return the overrides, oldest first."""
        rows = sorted(row for _, row in self._entries.items())
        return [RecordedOverride(time_ms, log, seq, decode_reissue_override(body)) for time_ms, log, seq, body in rows]
