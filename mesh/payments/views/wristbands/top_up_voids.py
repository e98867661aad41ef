"""Tell the voids of top-ups from other payouts by their wristband records, without their ADJUSTMENT entries."""

from collections.abc import Iterable

from mesh.core.kinds import Operation
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record


def find_top_up_voids(taps: Iterable[tuple[Transaction, WristbandRecord]]) -> set[Transaction]:
    """Return the payouts that added nothing to the offline spending, among a wristband's taps and written records."""
    records = {txn: record for txn, record in taps if txn.operation != MOVED_AWAY}
    by_hash = {txn.written: record for txn, record in records.items()}
    return {
        txn
        for txn, record in records.items()
        if txn.operation == Operation.PAYOUT and txn.consumed in by_hash and _is_unspent(by_hash[txn.consumed], record)
    }


def is_top_up_void(tap: TapBody) -> bool:
    """Apply the same rule to a single valid tap, which contains both records."""
    if tap.operation is not Operation.PAYOUT or not tap.witness:
        return False
    return _is_unspent(decode_record(tap.witness[:RECORD_BYTES]), decode_record(tap.written[:RECORD_BYTES]))


def _is_unspent(read: WristbandRecord, written: WristbandRecord) -> bool:
    is_renewed = written.allowance_seq != read.allowance_seq
    return written.offline_spent == (0 if is_renewed else read.offline_spent)
