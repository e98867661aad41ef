"""Select what a revoked register's entries after its cutoff may change on a statement (docs/spec/statement.md)."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator

from mesh.core.chain import Fields
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS


def unfounded_entries(after_cutoff: Iterable[Fields], accepted: Container[bytes] = ()) -> Iterator[Fields]:
    """Yield the taps and receipts of one log that do not count, because a thief may have made them up.

    Only wristband and voucher sales count, and refunds of those same sales. A thief thus cannot take a trader's money.
    A tap also counts if a manager has accepted it: `accepted` has the hash prefixes of the records that those wrote.
    """
    refundable, excluded_taps = Counter[bytes](), set[bytes]()

    def post(payer: bytes, amount_minor: int) -> bool:
        if is_covered := refundable[payer] + amount_minor >= 0:
            refundable[payer] += amount_minor
        return is_covered

    for fields in after_cutoff:
        if fields[KIND] == Kind.TAP:
            tap = decode_tap(fields[BODY])
            if tap.operation in {Operation.SALE, Operation.VOID, Operation.REFUND, Operation.DEPOSIT_RETURN}:
                sign = 1 if tap.operation is Operation.SALE else -1
                counts = post(decode_record(tap.written[:RECORD_BYTES]).card, sign * tap.amount_minor)
            else:
                counts = tap.operation not in {*CASH_IN_OPERATIONS, Operation.PAYOUT}
            if not counts and record_hash(tap.written[:RECORD_BYTES])[:HASH_PREFIX_BYTES] not in accepted:
                excluded_taps.add(tap.tap_id)
                yield fields
        elif fields[KIND] == Kind.SALE:
            tenders = decode_sale(fields[BODY]).tenders
            if vouchers := [one for one in tenders if one.kind is PaymentMethod.VOUCHER]:
                counts = post(b"vouchers", sum(one.amount_minor for one in vouchers))
            else:
                counts = all(one.kind is PaymentMethod.WRISTBAND for one in tenders)
                counts = counts and excluded_taps.isdisjoint(one.reference for one in tenders)
            if not counts:
                yield fields


def unaccepted_entries(untrusted: Iterable[Fields], accepted: Container[bytes]) -> Iterator[Fields]:
    """Yield the taps of one log that no manager has accepted, and the receipts that no accepted tap paid for."""
    accepted_taps: set[bytes] = set()
    for fields in untrusted:
        if fields[KIND] == Kind.TAP:
            tap = decode_tap(fields[BODY])
            if record_hash(tap.written[:RECORD_BYTES])[:HASH_PREFIX_BYTES] in accepted:
                accepted_taps.add(tap.tap_id)
            else:
                yield fields
        elif fields[KIND] == Kind.SALE:
            tenders = decode_sale(fields[BODY]).tenders
            if accepted_taps.isdisjoint(tender.reference for tender in tenders):
                yield fields
