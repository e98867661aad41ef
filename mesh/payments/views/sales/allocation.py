"""Exact division of an order's lines between the payment methods that paid for it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TypeAlias

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import OrderLine

LineShare: TypeAlias = tuple[int, int, int | None]
"""The quantity, gross amount and net amount of a line that one method paid. Net is None if no VAT is stated."""


def split_lines(
    lines: Sequence[OrderLine], payments: Iterable[tuple[PaymentMethod, int]]
) -> Iterator[tuple[OrderLine, PaymentMethod, LineShare]]:
    """Yield each line's share for each method. The shares add up to the line, and the first one has its quantity."""
    paid: dict[PaymentMethod, int] = {}
    for method, amount_minor in payments:
        paid[method] = paid.get(method, 0) + amount_minor
    methods = list(paid) or [PaymentMethod.GIVEN]
    if PaymentMethod.VOUCHER in paid:  # Second place is served first, and goods precede deposits and tips.
        methods.remove(PaymentMethod.VOUCHER)
        methods.insert(1, PaymentMethod.VOUCHER)
    table = allocate_tenders([line.gross_minor for line in lines], [paid.get(method, 0) for method in methods])
    for line, row in zip(lines, table, strict=True):
        shares = [(method, amount) for method, amount in zip(methods, row, strict=True) if amount] or [(methods[0], 0)]
        quantity, nets = line.quantity, _net_shares(line, [amount for _, amount in shares])
        for (method, amount), net in zip(shares, nets, strict=True):
            yield line, method, (quantity, amount, net)
            quantity = 0


def _net_shares(line: OrderLine, amounts: Sequence[int]) -> Sequence[int | None]:
    if line.rate is None or line.net_minor is None:
        return [None] * len(amounts)
    nets = [line.net_minor * amount // line.gross_minor if line.gross_minor else amount for amount in amounts[:-1]]
    return [*nets, line.net_minor - sum(nets)]


def allocate_tenders(lines: Sequence[int], tenders: Sequence[int]) -> list[list[int]]:
    """Return the amount of each line that each tender paid. Rows sum to the lines, and columns to the tenders.

    Each tender but the first takes its amount from the lines in order, and the first one pays what is left.

    >>> allocate_tenders([1300, -200], [500, 600])
    [[700, 600], [-200, 0]]
    """
    table = [[amount, *([0] * (len(tenders) - 1))] for amount in lines]
    for column, owed in enumerate(tenders[1:], 1):
        remaining = owed
        for row in table:
            moved = max(0, min(remaining, row[0])) if remaining > 0 else min(0, max(remaining, row[0]))
            row[0], row[column], remaining = row[0] - moved, row[column] + moved, remaining - moved
        # Tenders with opposite signs can exceed the lines.
        largest = max(table, key=lambda row: abs(sum(row)))
        largest[0] -= remaining
        largest[column] += remaining
    return table
