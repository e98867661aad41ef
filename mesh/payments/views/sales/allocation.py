"""Exact division of an order's lines between the payment methods that paid for it (spec/sales.md, "Postings")."""

from collections.abc import Iterable, Iterator, Sequence

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import OrderLine

type LineShare = tuple[int, int, int | None]
"""The quantity, gross amount and net amount of a line that one method paid. Net is None if no VAT is stated."""


def split_lines(
    lines: Sequence[OrderLine], payments: Iterable[tuple[PaymentMethod, int]]
) -> Iterator[tuple[OrderLine, PaymentMethod, LineShare]]:
    """Yield each line's share for each method. The shares add up to the line, and the first one has its quantity."""
    paid: dict[PaymentMethod, int] = {}
    for method, amount_minor in payments:
        paid[method] = paid.get(method, 0) + amount_minor
    methods = list(paid) or [PaymentMethod.GIVEN]
    if PaymentMethod.VOUCHER in paid:
        # The second method takes its amount first, and goods precede deposits and tips. So a voucher pays for goods.
        methods.remove(PaymentMethod.VOUCHER)
        methods.insert(1, PaymentMethod.VOUCHER)
    table = allocate_tenders([line.gross_minor for line in lines], [paid.get(method, 0) for method in methods])
    for line, row in zip(lines, table, strict=True):
        shares = [(method, amount) for method, amount in zip(methods, row, strict=True) if amount]
        if not shares:  # A free line still has a quantity.
            shares = [(methods[0], 0)]
        quantity = line.quantity
        nets = _net_shares(line, [amount for _, amount in shares])
        for (method, amount), net in zip(shares, nets, strict=True):
            yield line, method, (quantity, amount, net)
            quantity = 0


def _net_shares(line: OrderLine, amounts: Sequence[int]) -> Sequence[int | None]:
    """Divide a line's net amount in proportion to `amounts`, rounding down. The last share takes the remainder.

    A line of 10.00 with a net amount of 8.40, paid with 3.33 and 6.67, has net shares of 2.79 and 5.61.
    """
    if line.rate is None or line.net_minor is None:
        return [None] * len(amounts)
    if line.gross_minor:
        nets = [line.net_minor * amount // line.gross_minor for amount in amounts[:-1]]
    else:
        nets = list(amounts[:-1])
    return [*nets, line.net_minor - sum(nets)]


def allocate_tenders(lines: Sequence[int], tenders: Sequence[int]) -> list[list[int]]:
    """Return the amount of each line that each tender paid. Rows sum to the lines, and columns to the tenders.

    Each tender but the first takes its amount from the lines in order, and the first one pays what is left. Here,
    goods for 13.00 less a returned deposit of 2.00 are paid with 5.00 and 6.00:

    >>> allocate_tenders([1300, -200], [500, 600])
    [[700, 600], [-200, 0]]
    """
    table = [[amount, *([0] * (len(tenders) - 1))] for amount in lines]
    for column, tender_minor in enumerate(tenders[1:], 1):
        remaining_minor = tender_minor
        for row in table:
            taken_minor = _overlap(remaining_minor, row[0])
            row[0] -= taken_minor
            row[column] += taken_minor
            remaining_minor -= taken_minor
        # Tenders with opposite signs can exceed the lines. The largest line takes that excess.
        largest = max(table, key=lambda row: abs(sum(row)))
        largest[0] -= remaining_minor
        largest[column] += remaining_minor
    return table


def _overlap(tender_minor: int, line_minor: int) -> int:
    """Return how much of a line a tender can pay: the amount nearer to zero, or nothing if their signs differ."""
    if tender_minor > 0 and line_minor > 0:
        return min(tender_minor, line_minor)
    if tender_minor < 0 and line_minor < 0:
        return max(tender_minor, line_minor)
    return 0
