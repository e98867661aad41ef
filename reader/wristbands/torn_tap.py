"""Recovery of a torn (interrupted) tap from the two records on its wristband.

The intent holds R, the record that the tap read, and W, the record that it may have written.

| the wristband holds | verdict |
|---|---|
| R, or is still blank | NOT_WRITTEN |
| W | WRITTEN |
| a descendant of W | MOVED_ON: written, and used since |
| another child of R, in either slot | SPENT_ELSEWHERE |
| anything else | UNCLEAR |
"""

from enum import Enum

from mesh.payments.entries.wristband_record import RECORD_BYTES, parent_field, record_hash
from reader.card import BlankWristband, CardView, ValidWristband, record_of
from reader.orders.intent import Intent


class TornTapVerdict(Enum):
    NOT_WRITTEN = "not written"
    WRITTEN = "written"
    MOVED_ON = "moved on"
    SPENT_ELSEWHERE = "spent elsewhere"
    UNCLEAR = "unclear"


def resolve(intent: Intent, view: CardView) -> TornTapVerdict:
    """Apply the table above. The caller has checked that this is the intent's wristband."""
    if isinstance(view, BlankWristband) and not intent.witness:
        return TornTapVerdict.NOT_WRITTEN
    if not isinstance(view, ValidWristband):
        return TornTapVerdict.UNCLEAR
    record, written = view.record, record_of(intent.written)
    read = intent.witness[:RECORD_BYTES]
    if record.encode() == read:
        return TornTapVerdict.NOT_WRITTEN
    if record == written:
        return TornTapVerdict.WRITTEN
    chain = [record] if view.previous is None else [record, view.previous]
    hash_of_written = record_hash(intent.written)
    if any(link == written or link.parent == parent_field(link.version, hash_of_written) for link in chain):
        return TornTapVerdict.MOVED_ON
    if any(link.parent == written.parent and link.seq == written.seq for link in chain):
        return TornTapVerdict.SPENT_ELSEWHERE
    return TornTapVerdict.UNCLEAR
