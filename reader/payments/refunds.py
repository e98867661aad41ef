"""Allocation of a refund to the payments of the original sale."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from mesh.entries.sale import OrderLine
from reader.orders.order import CheckoutOrder
from reader.payments.table import HANDLERS


def plan_refund(
    sale: CheckoutOrder,
    nonce: bytes,
    lines: Sequence[OrderLine] | None = None,
    summary: str = "",
    *,
    cashier: int = 0,
    begun_ms: int = 0,
) -> CheckoutOrder:
    """Build the order that refunds `lines` of `sale`, by default all of them.

    `cashier` and `begun_ms` are the refund's own. Money returns to the payments in reverse order. Tokens come
    last, because they can only be refunded in full.
    """
    negated = tuple(map(_negate, sale.content.lines if lines is None else lines))
    content = replace(sale.content, cashier=cashier, begun_ms=begun_ms, lines=negated)
    remaining, refunds = sum(line.gross_minor for line in content.lines), []
    newest_first = sale.payments[::-1]
    for payment in sorted(newest_first, key=lambda payment: HANDLERS[payment.kind].is_token):
        if not remaining:
            break
        amount = max(remaining, -payment.amount_minor) if remaining < 0 else min(remaining, -payment.amount_minor)
        if amount:
            # The record hash permits a refund in the ledger, which can only abort a whole tap.
            written_hash = payment.written_hash if amount == -payment.amount_minor else b""
            refunds.append(replace(payment, amount_minor=amount, written_hash=written_hash))
            remaining -= amount
    return CheckoutOrder(nonce, content, sale.nonce, summary or sale.summary, refunds_due=tuple(refunds))


def splits_token(refund: CheckoutOrder, sale: CheckoutOrder) -> bool:
    """Return True if `refund` would return only part of a token's payment."""
    in_full = {(payment.reference, -payment.amount_minor) for payment in sale.payments}
    tokens = (due for due in refund.refunds_due if HANDLERS[due.kind].is_token)
    return any((due.reference, due.amount_minor) not in in_full for due in tokens)


def _negate(line: OrderLine) -> OrderLine:
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)
