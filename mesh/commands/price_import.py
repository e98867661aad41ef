"""Reading and previewing a price list, for both `tapmesh catalogue publish` and `tapmesh stall`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

from mesh.commands.list_import import ImportDialogue, read_list_file
from mesh.core.currency import Currency
from mesh.core.text import format_count
from mesh.limits import PRICES_CSV_BYTES_MAX
from mesh.office.lists import build_catalogue, plan_prices, stranded_stock_warnings
from mesh.office.state import OfficeState
from mesh.spreadsheets.prices import PriceRow, TaxRules, read_prices
from mesh.views.config.automerge_document import FiscalCountry
from mesh.views.lists.bar_names import BarNames
from mesh.views.lists.price_review import PriceReview, review_prices

PRICES_GROUP: Final = "tapmesh.prices"


@dataclass(frozen=True, slots=True)
class PricePreview:
    """A valid list that has not been published yet."""

    rows: Sequence[PriceRow]
    review: PriceReview
    is_unchanged: bool
    advice: Sequence[str] = ()
    """Warnings that need no confirmation."""

    def present(self, dialogue: ImportDialogue, more_advice: Iterable[str] = ()) -> None:
        """Print the changes and warnings, and have the operator confirm a suspicious list."""
        unchanged = f"The price list is unchanged: {format_count(len(self.rows), 'product')}."
        dialogue.print_lines([*self.review.changes, unchanged if self.is_unchanged else self.review.summary])
        dialogue.print_lines([*self.advice, *more_advice, *self.review.warnings])
        if self.review.warnings and not self.is_unchanged:
            dialogue.confirm("Publish this list")


def read_price_file(path: Path) -> bytes:
    return read_list_file(path, csv_bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")


def preview_prices(office: OfficeState, data: bytes, dialogue: ImportDialogue) -> PricePreview:
    """Read a list and compare it with the office's current one. Raises `LocalError` if it cannot be published."""
    config, bars, current = office.config, office.read_bar_names(), office.views.catalogue.rivals()
    rows = read_prices(data, config.currency, _fiscal_rules(config.fiscal), note=dialogue.note)
    rows = _resolve_bars(rows, bars, dialogue)
    catalogue = plan_prices(office, rows)
    review = review_prices(next(iter(current), None), catalogue, config.currency, bars)
    return PricePreview(rows, review, current == [catalogue], stranded_stock_warnings(office, catalogue))


def preview_first_prices(currency: Currency, bar: str, data: bytes, dialogue: ImportDialogue) -> PricePreview:
    """Like :func:`preview_prices`, for a stall called `bar` that does not exist yet."""
    bars = BarNames([bar])
    rows = _resolve_bars(read_prices(data, currency, note=dialogue.note), bars, dialogue)
    catalogue = build_catalogue(rows, current=(), known=())
    return PricePreview(rows, review_prices(None, catalogue, currency, bars), is_unchanged=False)


def _resolve_bars(rows: Sequence[PriceRow], bars: BarNames, dialogue: ImportDialogue) -> list[PriceRow]:
    """Return the rows with their bars as enrolled, and report each cell that is not taken literally."""
    resolved: dict[tuple[str, ...], tuple[str, ...]] = {}
    for written in dict.fromkeys(row.bars for row in rows):
        cell = ", ".join(written)
        names = resolved[written] = bars.parse(cell)
        if ", ".join(names) != cell:
            dialogue.note(f"{cell!r} is read as {', '.join(map(repr, names)) or 'all bars'}.")
    return [replace(row, bars=resolved[row.bars]) for row in rows]


def _fiscal_rules(fiscal: FiscalCountry | None) -> TaxRules:
    """Load the country's price list rules, so that violations are caught now rather than during a sale."""
    if fiscal is None:
        return lambda prices: ()
    (entry_point,) = entry_points(group=PRICES_GROUP, name=fiscal.value)
    rules: TaxRules = entry_point.load()
    return rules
