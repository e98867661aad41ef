"""Find the takings that count for another seller than that of their bar.

A register has one seller per night. It moves during a night only between bars of one seller, but either bar can be
assigned to another afterwards.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import product

from mesh.core.chain import Fields
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.figures import amount_due, compute_figures, night_amounts
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.trader import Commission
from mesh.payments.formats.currency import Currency


def moved_sales_warnings(reader: BarNightReader, book: TraderBook, currency: Currency) -> Iterator[str]:
    moved = (one for one in reader.registers if any(move.since_ms for move in book.bars.history(one.name)))
    for register, night in product(moved, (one.number for one in reader.nights if not one.is_corrections)):
        by_bar, paid = defaultdict[str, list[Fields]](list), book.holder(register.serial, night) or "the organiser"
        for fields in reader.entries(register, night):
            by_bar[book.bars.bar_of(register.name, night, fields[TIME_MS])].append(fields)
        for bar, entries in by_bar.items():
            seller = book.bar_holder(bar, night) or "the organiser"
            if seller != paid and (due := amount_due(night_amounts([compute_figures(entries)], Commission()))):
                yield (
                    f"Warning: {register.name} moved in night {night}, so the {currency.format(due)} that it earned at "
                    f"{bar} counts for {paid}, not for {seller}. Unless you have done so, record a correction of that "
                    "amount, less any commission."
                )
