"""What a wristband says about a tap that did not finish. Pure.

r is the record the tap had read, w the one it may have written (both are in the intent). A card shows one record, and
the one before it in its other slot; from these two alone:

| the card shows | verdict |
|---|---|
| r, or is blank where the tap had found it blank | the write never happened: NOT_WRITTEN |
| w | the write happened: WRITTEN |
| a record over w, or w is in the other slot's chain | it happened, and the card was used since: MOVED_ON |
| another record over r | the card was spent elsewhere first: SPENT_ELSEWHERE |
| anything else | these two records do not say: UNCLEAR |
"""

from __future__ import annotations

from enum import Enum

from mesh.entries.wristband_record import RECORD_BYTES, WristbandRecord, parent_field, record_hash
from reader.card import BlankWristband, CardView, ValidWristband, record_of
from reader.orders.intent import Intent


class TornTapVerdict(Enum):
    """See the module's table."""

    NOT_WRITTEN = "not written"
    WRITTEN = "written"
    MOVED_ON = "moved on"
    SPENT_ELSEWHERE = "spent elsewhere"
    UNCLEAR = "unclear"


def resolve(intent: Intent, view: CardView) -> TornTapVerdict:
    """Apply the module's table; the card is already known to be the intent's card."""
    match view:
        case BlankWristband():
            return TornTapVerdict.UNCLEAR if intent.witness else TornTapVerdict.NOT_WRITTEN
        case ValidWristband(record=record, previous=previous):
            return _resolve_records(intent, record, previous)
        case _:
            return TornTapVerdict.UNCLEAR


def _resolve_records(intent: Intent, record: WristbandRecord, previous: WristbandRecord | None) -> TornTapVerdict:
    written = record_of(intent.written)
    read = intent.witness[:RECORD_BYTES]
    if record.encode() == read:
        return TornTapVerdict.NOT_WRITTEN
    if record == written:
        return TornTapVerdict.WRITTEN
    chain = [record] if previous is None else [record, previous]
    parent_of_written = written.parent
    hash_of_written = record_hash(intent.written)
    if any(link == written or link.parent == parent_field(link.version, hash_of_written) for link in chain):
        return TornTapVerdict.MOVED_ON
    if any(link.parent == parent_of_written and link.seq == written.seq for link in chain):
        return TornTapVerdict.SPENT_ELSEWHERE
    return TornTapVerdict.UNCLEAR
