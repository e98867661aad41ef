"""Find the clones that open no case, because one of the two copies went on with a write that is no tap.

A case needs two taps that consumed one record. A cancelled write is no tap, and neither is a lost register's write that
a manager has posted. But if a register saw such a write on a chip, and a tap read the record before it, there were two
chips. Either may be the guest's.
"""

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.views.wristbands.account import index_by_record_read
from mesh.payments.views.wristbands.view import WristbandsView


def find_hidden_forks(cards: WristbandsView, card: bytes) -> frozenset[Transaction]:
    """Return the other copy's first taps, unless a double spend has brought them up already."""
    seen = [sealed[:RECORD_BYTES] for sealed in cards.seen_records(card)]
    if not seen or (account := cards.account(card)).is_cloned:
        return frozenset()
    posted = {signed.body.subject for signed in account.adjustments if signed.body.gap and any(signed.body.amounts)}
    hashes = {record: record_hash(record)[:HASH_PREFIX_BYTES] for record in seen}
    untapped = (record for record, digest in hashes.items() if digest in posted or cards.given_up_by(digest))
    parents = {decode_record(record).parent for record in untapped}
    reads = (tap for taps in index_by_record_read(account.counted).values() for tap in taps)
    return frozenset(tap for tap in reads if any(is_parent(parent, tap.consumed) for parent in parents))
