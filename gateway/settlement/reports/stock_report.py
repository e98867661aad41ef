"""Formats stock levels as text, CSV rows and JSON. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, repeat
from typing import Final

from gateway.settlement.accounting.stock import ProductStock
from mesh.payments.formats.csv_export import NameCell
from mesh.payments.formatting.table import format_table, join_sections

_OVERSOLD_LISTED_MAX: Final = 5


def stock_lines(stocks: Sequence[ProductStock], incomplete_bars: Sequence[str]) -> Iterable[str]:
    """Return the warnings, then a table with a line per bar and product."""
    if not stocks:
        return ["No deliveries yet. Record them with 'tapmesh stock deliver'."]
    oversold = [
        f"Oversold at {stock.bar}: {sum(stock.lacked)} x {stock.product} ({_format_oversold(stock, 'online order {}')})"
        for stock in stocks
        if stock.oversold
    ]
    unsynced = [f"{bar} may have sold more: entries from before its restart are not synced." for bar in incomplete_bars]
    headings = ("Bar", "Product", "Delivered", "Sold at bar", "Sold online", "Remaining", "Oversold")
    rows = [(stock.bar, stock.product, *(f"{quantity:,}" for quantity in _quantities(stock))) for stock in stocks]
    return join_sections([*oversold, *unsynced], format_table([headings, *rows], "<<>"))


def stock_rows(stocks: Sequence[ProductStock]) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per bar and product."""
    yield ("bar", "product", "delivered", "sold", "shop", "left", "oversold", "by")
    for stock in stocks:
        yield NameCell(stock.bar), NameCell(stock.product), *_quantities(stock), _format_oversold(stock)


def withdrawal_rows(stocks: Sequence[ProductStock]) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per sale or shop order, in priority order."""
    yield ("bar", "product", "receipt", "order", "number", "not there")
    for stock in stocks:
        for (buyer, quantity), shortfall in zip(stock.line, stock.lacked, strict=True):
            receipt, order = (buyer, "") if isinstance(buyer, int) else ("", NameCell(buyer))
            yield NameCell(stock.bar), NameCell(stock.product), receipt, order, quantity, shortfall


def stock_report(stocks: Sequence[ProductStock], incomplete_bars: Sequence[str]) -> dict[str, object]:
    """Return the output of `tapmesh settlement stock --json`."""
    return {
        "stock": [
            {
                "bar": stock.bar,
                "product": stock.product,
                "delivered": stock.delivered,
                "sold": stock.sold,
                "shop": stock.ordered,
                "left": stock.left,
                "oversold": sum(stock.lacked),
                "oversold_by": [
                    {"receipt" if isinstance(buyer, int) else "order": buyer, "number": quantity}
                    for buyer, quantity in stock.oversold
                ],
            }
            for stock in stocks
        ],
        "behind": list(incomplete_bars),
    }


def _quantities(stock: ProductStock) -> tuple[int, ...]:
    return stock.delivered, stock.sold, stock.ordered, stock.left, sum(stock.lacked)


def _format_oversold(stock: ProductStock, order_format: str = "order {} of the shop") -> str:
    """List the most recent oversold sales and orders, whose customers may still be waiting."""
    registers = chain((f" at {name}" for name in stock.registers), repeat(""))
    names = [
        f"receipt {buyer}{register}" if isinstance(buyer, int) else order_format.format(buyer)
        for (buyer, _), shortfall, register in zip(stock.line, stock.lacked, registers, strict=False)
        if shortfall
    ]
    more = f"{len(names) - _OVERSOLD_LISTED_MAX} earlier ones, " if len(names) > _OVERSOLD_LISTED_MAX else ""
    return more + ", ".join(names[-_OVERSOLD_LISTED_MAX:])
