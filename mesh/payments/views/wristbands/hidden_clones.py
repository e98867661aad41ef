"""Find the clones that open no case, because one of the two copies went on with a cancelled write.

A case needs two taps that consumed one record, and a cancelled write is no tap. But if a register saw such a write on a
chip, and a tap read the record before it, there were two chips. Either may be the guest's.
"""

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.views.wristbands.account import index_by_record_read
from mesh.payments.views.wristbands.view import WristbandsView


def find_hidden_forks(cards: WristbandsView, card: bytes) -> frozenset[Transaction]:
    """Return the other copy's first taps, unless a double spend has brought them up already."""
    seen = (sealed[:RECORD_BYTES] for sealed in cards.seen_records(card))
    cancelled = [record for record in seen if cards.given_up_by(record_hash(record)[:HASH_PREFIX_BYTES])]
    if not cancelled or (account := cards.account(card)).is_cloned:
        return frozenset()
    parents = {decode_record(record).parent for record in cancelled}
    reads = (tap for taps in index_by_record_read(account.counted).values() for tap in taps)
    return frozenset(tap for tap in reads if any(is_parent(parent, tap.consumed) for parent in parents))
