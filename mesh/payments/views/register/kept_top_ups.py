"""The torn top-ups whose payment staff have kept. Trust is checked at query time."""

from contextlib import suppress

from mesh.core.chain import EntryBatch, KnownHead
from mesh.core.kinds import Kind
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.kept_top_up import KeptTopUp, decode_kept_top_up
from mesh.payments.views.wristbands.view import WristbandsView


class KeptTopUpsView:
    def __init__(self, cards: WristbandsView, tables: Tables) -> None:
        self._cards, self._trust = cards, cards.trust
        self._entries: Table[tuple[bytes, int, bytes]] = tables.open("kept top-ups", decode=tuple, cached=True)
        """The log id, seq and body, by entry id."""

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of a till's money log. A malformed entry is ignored."""
        for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] == Kind.KEPT_TOP_UP:
                with suppress(PeerError):
                    decode_kept_top_up(fields[BODY])
                    self._entries[entry_id] = batch.log_id, fields[SEQ], fields[BODY]
                    self._cards.fold_top_up_claim(Kind.KEPT_TOP_UP, batch.log_id, fields[SEQ], entry_id, fields[BODY])

    def trusted(self, serial: int | None = None) -> list[tuple[KnownHead, KeptTopUp]]:
        """Return the position and the body of each trusted entry of one till, or of all, by log id and seq."""
        rows = sorted(
            (log_id, seq, entry_id, body)
            for entry_id, (log_id, seq, body) in self._entries.items()
            if serial in {None, self._trust.author(log_id)} and self._trust.counts(log_id, seq, entry_id)
        )
        return [(KnownHead(log_id, seq, entry_id), decode_kept_top_up(body)) for log_id, seq, entry_id, body in rows]
