"""Refunds in a later bar night than their sale, when the register may work for another trader.

A refund to a replaced wristband has no tap of its own. It aborts the sale's tap, so the original seller bears it.
A refund's lines and tenders are negative.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from mesh.core.chain import Fields
from mesh.core.kinds import Kind
from mesh.office.traders.figures import compute_figures, night_amounts
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.sale import LineKind, decode_sale
from mesh.payments.entries.tap_body import peek_tap
from mesh.payments.entries.trader import Commission
from mesh.payments.views.sales.sale_reader import read_sale


def inherited_refunds_minor(entries: Iterable[Fields], sellers: Mapping[bytes, str], seller: str) -> int:
    """Sum the goods and tips that `seller` refunded in this bar night from other sellers' sales.

    `sellers` is by the nonce of the sale. The statement warns of this sum, which is no term of the amount due.
    """
    if set(sellers.values()) <= {seller}:
        return 0
    inherited_minor = 0
    own_tap_ids: set[bytes] = set()
    for fields in entries:
        if fields[KIND] == Kind.TAP:
            tap_id, _, _ = peek_tap(fields[BODY])
            own_tap_ids.add(tap_id)
        if fields[KIND] != Kind.SALE:
            continue
        _, _, _, is_refund, taps, _, _ = read_sale(fields[BODY])
        if not is_refund:
            continue
        refund = decode_sale(fields[BODY])
        original_seller = sellers.get(refund.about, seller)
        if original_seller == seller:
            continue
        goods_and_tips = (line for line in refund.order.lines if line.kind in {LineKind.GOODS, LineKind.TIP})
        refunded_minor = -sum(line.gross_minor for line in goods_and_tips)
        # A tap that is not in this bar night is the sale's own, so the original seller has paid that part already.
        aborted_minor = -sum(amount_minor for tap_id, amount_minor in taps if tap_id not in own_tap_ids)
        inherited_minor += max(0, refunded_minor - aborted_minor)
    return inherited_minor


def cancelled_receipts(bar_nights: Iterable[Sequence[Fields]]) -> Iterator[bytes]:
    """Yield the nonces of each sale and the refund in a later bar night that undid it by aborting its only tap.

    Both are left out (spec/statement.md, "Amounts"). They would move the sale's deposit to the later night's trader.
    """
    first_by_tap: dict[bytes, tuple[int, Fields]] = {}
    for position, entries in enumerate(bar_nights):
        for receipt in entries:
            tap_id = _only_tap(receipt)
            if tap_id is None:
                continue
            sale_position, sale = first_by_tap.setdefault(tap_id, (position, receipt))
            if sale_position == position:
                continue
            net_amounts = night_amounts([compute_figures([sale, receipt])], Commission())
            if all(amount_minor == 0 for amount_minor in net_amounts):
                yield receipt_nonce(sale)
                yield receipt_nonce(receipt)


def receipt_nonce(receipt: Fields) -> bytes:
    return read_sale(receipt[BODY])[1]


def _only_tap(entry: Fields) -> bytes | None:
    """Return the tap's id if the entry is a receipt whose whole amount is in one tap."""
    if entry[KIND] != Kind.SALE:
        return None
    _, _, _, _, taps, _, total_minor = read_sale(entry[BODY])
    if len(taps) != 1:
        return None
    tap_id, amount_minor = taps[0]
    return tap_id if amount_minor == total_minor else None
