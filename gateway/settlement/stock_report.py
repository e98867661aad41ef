"""The stock for people, for spreadsheets and for programs. Pure: shelves in, lines and rows out."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.settlement.stock import ProductStock
from gateway.settlement.takings_report import escape_formula
from mesh.shell.service.status_text import truncate

_NAME_CHARS: Final = 24
_OVERSOLD_LISTED_MAX: Final = 5


def stock_lines(shelves: Sequence[ProductStock], behind: Sequence[str]) -> Iterator[str]:
    """What is oversold first, then a line for each product at each bar."""
    if not shelves:
        yield "nothing was delivered yet: 'tapmesh stock deliver' says what is where"
        return
    for shelf in shelves:
        if shelf.oversold:
            yield f"oversold at {shelf.bar}: {sum(shelf.lacked)} {shelf.product}, {_format_oversold(shelf)}"
    for bar in behind:
        yield f"something that {bar} wrote before its last start has not come here yet: it may have sold more"
    heads = "".join(f"{head:>10}" for head in ("delivered", "sold", "shop", "left", "oversold"))
    yield f"{'bar':<{_NAME_CHARS}}{'product':<{_NAME_CHARS}}{heads}"
    for shelf in shelves:
        numbers = "".join(f"{number:>10,}" for number in _quantities(shelf))
        yield f"{truncate(shelf.bar, _NAME_CHARS):<{_NAME_CHARS}}{truncate(shelf.product, _NAME_CHARS):<{_NAME_CHARS}}{numbers}"


def stock_rows(shelves: Sequence[ProductStock]) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: one row for each product at each bar."""
    yield ("bar", "product", "delivered", "sold", "shop", "left", "oversold", "by")
    for shelf in shelves:
        yield escape_formula(shelf.bar), escape_formula(shelf.product), *_quantities(shelf), _format_oversold(shelf)


def withdrawal_rows(shelves: Sequence[ProductStock]) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: who took what, in the order in which the stock goes down."""
    yield ("bar", "product", "receipt", "order", "number", "not there")
    for shelf in shelves:
        for (who, number), lacked in zip(shelf.line, shelf.lacked, strict=True):
            receipt, order = (who, "") if isinstance(who, int) else ("", escape_formula(who))
            yield escape_formula(shelf.bar), escape_formula(shelf.product), receipt, order, number, lacked


def stock_report(shelves: Sequence[ProductStock], behind: Sequence[str]) -> dict[str, object]:
    """What `tapmesh settlement stock --json` says."""
    return {
        "stock": [
            {
                "bar": shelf.bar,
                "product": shelf.product,
                "delivered": shelf.delivered,
                "sold": shelf.sold,
                "shop": shelf.ordered,
                "left": shelf.left,
                "oversold": sum(shelf.lacked),
                "oversold_by": [
                    {"receipt" if isinstance(who, int) else "order": who, "number": number}
                    for who, number in shelf.oversold
                ],
            }
            for shelf in shelves
        ],
        "behind": list(behind),
    }


def _quantities(shelf: ProductStock) -> tuple[int, ...]:
    return shelf.delivered, shelf.sold, shelf.ordered, shelf.left, sum(shelf.lacked)


def _format_oversold(shelf: ProductStock) -> str:
    """Who took what was not there; the last ones, because they are the ones who still ask for it."""
    names = [f"receipt {who}" if isinstance(who, int) else f"order {who} of the shop" for who, _ in shelf.oversold]
    more = f"{len(names) - _OVERSOLD_LISTED_MAX} earlier ones, " if len(names) > _OVERSOLD_LISTED_MAX else ""
    return more + ", ".join(names[-_OVERSOLD_LISTED_MAX:])
