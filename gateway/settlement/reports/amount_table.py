"""Tables of amounts with a total, as the text reports print them."""

from collections.abc import Callable, Container, Iterable, Mapping

from mesh.payments.formatting.table import format_table

type MoneyFormat = Callable[[int], str]
"""Formats an amount of minor units."""


def format_amounts(
    heading: str,
    rows: Iterable[tuple[str, Mapping[str, int]]],
    money: MoneyFormat,
    *,
    optional: Container[str] = (),
    counts: Container[str] = (),
) -> list[str]:
    """Return the headings, a line per row, and the totals if there are several rows. No rows give no lines.

    Args:
        heading: The heading of the first column, which has the rows' labels.
        rows: Each row's label, and its figures by column heading. All rows have the same columns.
        optional: The columns that are left out if all their figures are zero.
        counts: The columns whose figures are not amounts of money.
    """
    table = list(rows)
    if not table:
        return []
    columns = [name for name in table[0][1] if name not in optional or any(figures[name] for _, figures in table)]
    if len(table) > 1:
        table.append(("Total", {name: sum(figures[name] for _, figures in table) for name in columns}))
    cells = [
        (label, *(f"{figures[name]:,}" if name in counts else money(figures[name]) for name in columns))
        for label, figures in table
    ]
    return format_table([(heading, *columns), *cells], "<>")
