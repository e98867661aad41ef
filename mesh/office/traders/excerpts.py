"""The parts of money logs that a statement rests on. The office and the trader's verification both read them."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.log_flags import stated_bar_tag, stated_night
from mesh.office.traders.statement import LogRange
from mesh.payments.entries.fields import BODY, SEQ
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.shifts import journal_entries
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class Excerpt:
    """Entries of one money log, and the id prefixes of those that are not posted."""

    log_id: bytes
    genesis: Genesis
    batches: Sequence[EntryBatch]
    excluded: frozenset[bytes]

    def rows(self) -> Iterator[tuple[bytes, Fields]]:
        """Yield each entry after its id."""
        for batch in self.batches:
            yield from zip(batch.ids, batch.fields, strict=True)

    def posted(self, root: VenueRoot) -> Iterator[Fields]:
        return journal_entries(self.batches, self.genesis, self.excluded, root)

    def without(self, entries: Iterable[Fields]) -> Excerpt:
        keys = {(fields[SEQ], fields[BODY]) for fields in entries}
        ids = (entry_id for entry_id, fields in self.rows() if (fields[SEQ], fields[BODY]) in keys) if keys else ()
        return replace(self, excluded=self.excluded.union(entry_id[:HASH_PREFIX_BYTES] for entry_id in ids))

    def summary(self) -> LogRange:
        ids = sorted({entry_id for batch in self.batches for entry_id in batch.ids})
        return LogRange(
            self.log_id.hex(),
            min(batch.first_seq for batch in self.batches),
            max(batch.last_seq for batch in self.batches),
            hashlib.sha256(b"".join(ids)).hexdigest(),
            tuple(sorted(prefix.hex() for prefix in self.excluded)),
        )


def count_missing(close: CloseBody, night: int, geneses: Mapping[bytes, Genesis], excerpts: Sequence[Excerpt]) -> int:
    """Count the entries that a close names for this night and the excerpts' bar, and that the excerpts lack.

    An unknown log counts too, because only its genesis states a night and a bar (spec/statement.md, "Verification").
    """
    bar_tags = {stated_bar_tag(excerpt.genesis) for excerpt in excerpts}
    missing = 0
    for head in close.money:
        genesis = geneses.get(head.log_id)
        if genesis is not None:
            if stated_night(genesis) != night:
                continue
            if bar_tags and stated_bar_tag(genesis) not in bar_tags:
                continue
        rows = (row for excerpt in excerpts if excerpt.log_id == head.log_id for row in excerpt.rows())
        present = {fields[SEQ] for _, fields in rows if fields[SEQ] <= head.seq}
        missing += head.seq - len(present)
    return missing
