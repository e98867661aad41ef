"""Split an unfinished void or refund into its goods, which are the seller's, and its deposits, the organiser's."""

from mesh.core.entry import decode_entry
from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.entries.sale import LineKind
from mesh.payments.formats.tap_labels import goods_part
from mesh.payments.views.missing_taps import ReadEntry
from mesh.payments.views.wristbands.movements import NEARBY_ENTRIES, find_receipt
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace


def split_void(cards: Wristbands, read_entry: ReadEntry, void: ManagerAdjustment) -> list[ManagerAdjustment]:
    deposits, goods = _split(void, _deposits_minor(cards, read_entry, void))
    return _as_pair(goods, deposits)


def split_refund(refund: ManagerAdjustment, deposits_minor: int) -> list[ManagerAdjustment]:
    """The deposits name the tap. Goods that did would count as a credit without receipt, and not as sales."""
    return _as_pair(*_split(refund, deposits_minor))


def _split(whole: ManagerAdjustment, deposits_minor: int) -> tuple[ManagerAdjustment, ManagerAdjustment]:
    deposits = replace(whole, wristband_minor=deposits_minor, sales_minor=-deposits_minor, serial=None, trader="")
    goods_minor = whole.wristband_minor - deposits_minor
    return deposits, replace(whole, wristband_minor=goods_minor, sales_minor=-goods_minor)


def _as_pair(first: ManagerAdjustment, second: ManagerAdjustment) -> list[ManagerAdjustment]:
    if first.wristband_minor and second.wristband_minor:
        return [first, replace(second, subject=first.shared_subject)]
    return [first if first.wristband_minor else second]


def _deposits_minor(cards: Wristbands, read_entry: ReadEntry, void: ManagerAdjustment) -> int:
    """A torn void names no sale, so read the receipt of its register's latest one with the same amounts."""
    goods_minor = goods_part(void.subject, void.wristband_minor)
    sales = (tap for tap in cards.account(void.card).counted if tap.operation == Operation.SALE)
    for sale in sorted(sales, key=lambda tap: (cards.time_ms(void.card, tap), tap.seq), reverse=True):
        log_id = cards.log_id(sale)
        is_alike = (
            sale.amount_minor == void.wristband_minor and goods_part(sale.tap_id, sale.amount_minor) == goods_minor
        )
        if not is_alike or cards.trust.author(log_id) != void.serial:
            continue
        later = (entry for step in range(NEARBY_ENTRIES) for entry in read_entry(log_id, sale.seq + 1 + step))
        receipt = find_receipt(sale, map(decode_entry, later))
        if receipt is not None and len(receipt.tenders) == 1:
            cups = (line for line in receipt.order.lines if line.kind in {LineKind.CUP_OUT, LineKind.CUP_BACK})
            return sum(line.gross_minor for line in cups)
    return void.wristband_minor - goods_minor  # Of a part of an order, the organiser also bears any tip.
