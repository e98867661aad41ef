"""Allocation of a refund to the payments of the original sale.

1. Only the net amount of the refunded lines moves, in one direction.
2. Money that is owed to the guest returns to the payments that the guest made, last first. If they do not cover it,
   because returned deposits paid for some of the goods, staff choose the method for the rest.
3. Tokens (vouchers) return last and only in full. Those that stay redeemed never exceed the goods that the guest keeps.
4. If the guest owes money, the sale's last method is proposed for all of it. Staff may choose another.
5. At an event with crew allowances, part of a sale with deposits or tips returns to wristbands first. Otherwise an
   allowance would end up paying those.
6. At any other event, a wristband that gets only a part of its tap back comes before the other wristbands. If it is
   absent, the refund can then still be cancelled, whereas the ledger can refund the others without them.
"""

from collections.abc import Iterable, Sequence

from mesh.limits import SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import OrderLine
from mesh.payments.formats.tap_labels import states_goods
from mesh.values import replace
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.table import HANDLERS


def plan_refund(
    sale: CheckoutOrder,
    nonce: bytes,
    lines: Sequence[OrderLine] | None = None,
    summary: str = "",
    *,
    cashier: int = 0,
    begun_ms: int = 0,
    has_allowances: bool = False,
) -> CheckoutOrder:
    """Build the order that refunds `lines`, by default all that are left. Check it with :func:`splits_token`.

    Args:
        sale: The lines and payments of the sale that are not refunded yet.
        nonce: The refund's nonce.
        lines: The lines to refund, with the signs that they have in the sale.
        summary: The refunded items, if they differ from the sale's.
        cashier: The cashier who makes the refund.
        begun_ms: The Unix time at which the refund was entered.
        has_allowances: Whether rule 5 applies.
    """
    negated = tuple(map(negate_line, sale.content.lines if lines is None else lines))
    content = replace(sale.content, cashier=cashier, begun_ms=begun_ms, lines=negated)
    refund = CheckoutOrder(nonce, content, sale.nonce, summary or sale.summary)
    if refund.total_minor > 0:
        return replace(refund, refunds_due=_propose_repayment(refund, sale))
    return replace(refund, refunds_due=_allocate_to_payments(refund, sale, has_allowances=has_allowances))


def splits_token(refund: CheckoutOrder, sale: CheckoutOrder) -> bool:
    """Return True if `refund` breaks rule 3 and must be refused. A refund of all that is left never does."""
    redeemed, returned = _tokens(sale.payments), _tokens(refund.refunds_due)
    in_full = {(token.reference, -token.amount_minor) for token in redeemed}
    if any((due.reference, due.amount_minor) not in in_full for due in returned):
        return True
    return sum(token.amount_minor for token in (*redeemed, *returned)) > sale.goods_minor + refund.goods_minor


def _propose_repayment(refund: CheckoutOrder, sale: CheckoutOrder) -> tuple[OrderPayment, ...]:
    return tuple(OrderPayment(last.kind, refund.total_minor, card=last.card) for last in _money(sale.payments)[-1:])


def _allocate_to_payments(
    refund: CheckoutOrder, sale: CheckoutOrder, *, has_allowances: bool
) -> tuple[OrderPayment, ...]:
    remaining, due = -refund.total_minor, list[OrderPayment]()
    money = _merge_cash(_money(sale.payments))
    if has_allowances and remaining < sale.total_minor:
        money.sort(key=lambda payment: states_goods(payment.reference))  # Rule 5.
    for payment in reversed([*_tokens(sale.payments), *money]):
        if (amount := min(remaining, payment.amount_minor)) > 0:
            due.append(_reverse(payment, amount))
            remaining -= amount
    # An uncovered rest needs a tender of its own in the SALE entry.
    due = due[-(SALE_TENDERS_MAX - bool(remaining)) :]
    return tuple(due) if has_allowances else _with_partial_taps_first(due)


def _with_partial_taps_first(due: Sequence[OrderPayment]) -> tuple[OrderPayment, ...]:
    """Apply rule 6. The other methods keep their places."""
    taps = iter(sorted((part for part in due if part.card), key=lambda part: bool(part.written_hash)))
    return tuple(next(taps) if part.card else part for part in due)


def _merge_cash(payments: Sequence[OrderPayment]) -> list[OrderPayment]:
    """Combine all cash payments in the place of the last one, so that a refund in cash is rounded only once."""
    merged, cash_minor = list[OrderPayment](), 0
    for payment in payments:
        if payment.kind is PaymentMethod.CASH:
            cash_minor += payment.amount_minor
            others = [other for other in merged if other.kind is not PaymentMethod.CASH]
            merged = [*others, OrderPayment(PaymentMethod.CASH, cash_minor)]
        else:
            merged.append(payment)
    return merged


def _reverse(payment: OrderPayment, amount_minor: int) -> OrderPayment:
    # The record hash permits a refund in the ledger, which can only abort a whole tap.
    written_hash = payment.written_hash if amount_minor == payment.amount_minor else b""
    return OrderPayment(payment.kind, -amount_minor, payment.reference, payment.card, written_hash)


def _tokens(payments: Iterable[OrderPayment]) -> list[OrderPayment]:
    return [payment for payment in payments if HANDLERS[payment.kind].is_token]


def _money(payments: Iterable[OrderPayment]) -> list[OrderPayment]:
    return [payment for payment in payments if not HANDLERS[payment.kind].is_token]


def negate_line(line: OrderLine) -> OrderLine:
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)
