"""The wristband records that tills have logged (:mod:`.entries.sighting`). Devices and the ledger share this."""

from __future__ import annotations

from collections.abc import Callable

from mesh.core.tables import Table, Tables
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.payouts import EntryPosition


class SightingsView:
    def __init__(
        self, tables: Tables, is_trusted: Callable[[EntryPosition], bool], is_enabled: Callable[[], bool]
    ) -> None:
        self._is_trusted, self._is_enabled = is_trusted, is_enabled
        self._by_card: Table[dict[EntryPosition, bytes]] = tables.open(
            "sightings",
            decode=lambda rows: {EntryPosition(*position): sealed for *position, sealed in rows},
            encode=lambda seen: [(*position, sealed) for position, sealed in seen.items()],
        )

    def add(self, sealed: bytes, position: EntryPosition) -> None:
        self._by_card.edit(decode_record(sealed[:RECORD_BYTES]).card, dict)[position] = sealed

    def cards(self) -> list[bytes]:
        return sorted(filter(self.records, list(self._by_card)))

    def records(self, card: bytes) -> list[bytes]:
        """Return the records in trusted entries, with their signatures or MACs. Their taps may have arrived since."""
        if not (seen := self._by_card.get(card)) or not self._is_enabled():
            return []
        return sorted({sealed for position, sealed in seen.items() if self._is_trusted(position)})
