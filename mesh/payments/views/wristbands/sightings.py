"""The wristband records that readers have logged (:mod:`.entries.sighting`). Devices and the ledger share this."""

from collections.abc import Callable

from mesh.core.tables import Table, Tables
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.payouts import EntryPosition


class SightingsView:
    """`counts` tells whether an entry is trusted, and by a device whose sightings the event's rules recognise."""

    def __init__(self, tables: Tables, counts: Callable[[EntryPosition], bool]) -> None:
        self._counts = counts
        self._by_card: Table[dict[EntryPosition, bytes]] = tables.open(
            "sightings",
            decode=lambda rows: {
                EntryPosition(log=log, seq=seq, entry_id=entry_id): sealed for log, seq, entry_id, sealed in rows
            },
            encode=lambda seen: [(entry.log, entry.seq, entry.entry_id, sealed) for entry, sealed in seen.items()],
        )

    def add(self, sealed: bytes, position: EntryPosition) -> None:
        self._by_card.edit(decode_record(sealed[:RECORD_BYTES]).card, dict)[position] = sealed

    def cards(self) -> list[bytes]:
        return sorted(filter(self.records, list(self._by_card)))

    def records(self, card: bytes, where: Callable[[EntryPosition], bool] = lambda entry: True) -> list[bytes]:
        """Return the records in trusted entries, with their signatures or MACs. Their taps may have arrived since."""
        seen = self._by_card.get(card) or {}
        return sorted({sealed for position, sealed in seen.items() if self._counts(position) and where(position)})

    def entries(self, card: bytes) -> list[tuple[EntryPosition, bytes]]:
        """Return the trusted entries, each with its record."""
        return [(entry, sealed) for entry, sealed in (self._by_card.get(card) or {}).items() if self._counts(entry)]

    def all_cards(self) -> list[bytes]:
        """Like :meth:`cards`, but with the entries that do not count."""
        return list(self._by_card)

    def uncounted_records(self, card: bytes) -> list[bytes]:
        """Return the records that only such entries have."""
        return sorted(set((self._by_card.get(card) or {}).values()).difference(self.records(card)))
