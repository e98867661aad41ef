"""Find the cancelled credits that a till may have moved to a replacement (spec/money.md, "Charges").

Suppose that a top-up of 50.00 is torn after its write, and that staff cancel it and return the cash. A till that has
not heard of that sells for 10.00, and then moves the chip's 40.00 to a new wristband. The old account has -50.00,
although that till knew of every purchase.

A cancelled write that never reached the chip must not count. Its guest has usually paid again, and while that entry is
missing, the account looks just as overdrawn.
"""

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.witnesses import Wristbands


def cancelled_on_chip_minor(cards: Wristbands, card: bytes, account: WristbandAccount) -> int:
    """Sum the credits that their registers aborted, and on which a later write or a reissue has built."""
    writes = cards.aborted_writes(card)
    if not writes or not rules_of(account.rules).charges_cancelled_credits:
        return 0
    repeated = {tap.written for tap in account.counted}  # The same till and amount make the same record again.
    consumed = {tap.consumed for tap in account.history}
    parents = {decode_record(sealed[:RECORD_BYTES]).parent for sealed in cards.seen_records(card)}
    # A posted gap starts after a known record. If no tap wrote one with that counter, it is the cancelled one.
    before_gaps = {signed.body.gap.first_seq - 1 for signed in account.adjustments if signed.body.gap is not None}
    before_gaps -= {decode_record(written).seq for tap, written in cards.taps(card) if tap.operation != MOVED_AWAY}

    cancelled_minor = 0
    for write in sorted(writes, key=lambda write: -decode_record(write.record).seq):
        record, digest = decode_record(write.record), record_hash(write.record)
        if digest[:HASH_PREFIX_BYTES] in repeated:
            continue
        has_child = any(is_parent(parent, digest) for parent in parents)
        if has_child or digest[:HASH_PREFIX_BYTES] in consumed or record.seq in before_gaps:
            parents.add(record.parent)  # The write before it may have been cancelled too.
            cancelled_minor += max(0, write.change_minor)
    return cancelled_minor
