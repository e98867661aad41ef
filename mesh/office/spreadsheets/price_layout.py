"""Reduction of a price list's layout to one self-contained record per product.

People structure a list with headings, totals and merged cells. Other systems' exports have a row for each variation,
and rows for products that are not on sale.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean, median
from typing import Final

from mesh.limits import PRODUCT_NAME_CHARS_MAX
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.escaping import is_escaped, unescape_name
from mesh.office.spreadsheets.grid import Note, cell_at, single_line
from mesh.office.spreadsheets.sections import (
    AS_TOTAL,
    NOT_ON_SALE,
    STATISTIC,
    USUAL_HEADINGS,
    SkippedRows,
    find_headings,
    is_average,
    is_subtotal,
    total_subject,
    undecorated,
)
from mesh.office.spreadsheets.sheet import Sheet
from mesh.office.spreadsheets.values import parse_amount, parse_flag
from mesh.office.spreadsheets.vat import flagged_rate
from mesh.payments.formats.currency import BadAmount, Currency

_VARIATIONS: Final = ("variation", "variation 2", "variation 3")
EXPORT_COLUMNS: Final = (*_VARIATIONS, "active", "archived", "open price")

_PLAIN_VARIATIONS: Final = frozenset({"", "regular", "default", "default title"})
_INHERITED: Final = ("product", "category", "vat", "vat away", "active", "archived")
"""The columns that a variation inherits from its product's first row, unless it states its own."""
_INACTIVE: Final = frozenset({"archived", "draft", "inactive", "disabled"})
_OPEN_PRICE: Final = frozenset({"variable", "variabel", "open", "open price"})
_EXPORT_UNUSED_MIN: Final = 4
"""Unused columns that mark a file as an export, in which a row without a price is not an oversight."""
_ROOT_CATEGORY: Final = re.compile(r"(?:All|Alle|Tous|Tout) / ")


@dataclass(frozen=True, slots=True)
class Record:
    """A product's row, with its normalised cells by column name."""

    line: int
    cells: list[str]
    texts: dict[str, str]


def without_needless_variations(sheet: Sheet) -> Sheet:
    """Drop the variation columns from a list in our own format whose names are already distinct."""
    names = [cell_at(cells, sheet.columns["product"]).casefold() for _, cells in sheet.rows]
    return sheet.without(*_VARIATIONS) if _is_own_format(sheet) and len(set(names)) == len(names) else sheet


def product_records(
    sheet: Sheet, vat_flags: Mapping[int, str], currency: Currency, skipped: SkippedRows, note: Note
) -> list[Record]:
    """Return the rows that are products, with the names and categories that the layout gives them."""
    records = [Record(line, cells, sheet.texts(cells)) for line, cells in sheet.rows]
    for record in records:
        record.texts["product"] = single_line(record.texts["product"])
        if vat_flags:
            record.texts["vat"] = flagged_rate(record.cells, vat_flags)
    records = _merge_variations(records, skipped)
    records = _apply_sections(sheet, records, currency, skipped)
    if not sheet.source.labels:  # An edit in the office is no export.
        records = _on_sale(sheet, records, skipped)
    skipped.report(note)
    _fill_categories(sheet, records, note)
    _shorten_categories(sheet, records, note)
    return records


def _is_own_format(sheet: Sheet) -> bool:
    return not sheet.is_synonym("product") and not sheet.is_synonym("price")


def _merge_variations(records: Sequence[Record], skipped: SkippedRows) -> list[Record]:
    """Name each variation after its product too, and drop a priceless row that only introduces variations."""
    kept: list[Record] = []
    parent: dict[str, str] = {}
    for record in records:
        texts = record.texts
        variations = [texts[column] for column in _VARIATIONS if texts.get(column)]
        if variations and parent and texts["product"] in {"", parent["product"]}:
            texts.update({column: parent[column] for column in _INHERITED if column in parent and not texts[column]})
            if kept[-1].texts == parent and not parent["price"]:
                skipped.add("because its variations are listed", kept.pop().line, parent["product"])
        elif texts["product"]:
            parent = dict(texts)
        if texts["product"]:
            named = [variation for variation in variations if variation.lower() not in _PLAIN_VARIATIONS]
            texts["product"] = " ".join([texts["product"], *named])
        kept.append(record)
    return kept


def _apply_sections(sheet: Sheet, records: Sequence[Record], currency: Currency, skipped: SkippedRows) -> list[Record]:
    """Drop headings, remarks and totals. A heading becomes the category of the products below it that have none."""
    headings, remarks = find_headings(sheet, "product")
    kept: list[Record] = []
    category, totals = "", _Totals(currency)
    for record in records:
        if record.line in headings:
            category = undecorated(headings[record.line])
            totals.begin_section(category)
            skipped.add("as a heading (no price), and used as the category of the rows below", record.line, category)
        elif record.line in remarks:
            skipped.add("as a comment", record.line, remarks[record.line])
        elif totals.is_total(record):
            skipped.add(AS_TOTAL, record.line, record.texts["product"])
        else:
            record.texts["category"] = record.texts.get("category") or category
            kept.append(record)
    return kept


class _Totals:
    """The prices so far, which tell the row `Total drinks` from the cocktail `Total Eclipse`."""

    def __init__(self, currency: Currency) -> None:
        self._currency = currency
        self._prices: list[int] = []
        self._section_start = self._last_total = 0
        self._subjects = {"", *USUAL_HEADINGS}
        self._rates: set[str] = set()
        """The VAT rates so far. A row that repeats one is a product, even if its price happens to be a sum."""

    def begin_section(self, name: str) -> None:
        self._section_start = len(self._prices)
        self._subjects.add(words_of(name))

    def is_total(self, record: Record) -> bool:
        """Return True if the row is a total, an average or a similar figure. Otherwise record its price."""
        price = 0
        with suppress(BadAmount):
            price = parse_amount(record.texts["price"], self._currency)
        label = record.texts["product"] or next(filter(str.strip, record.cells))
        subject = total_subject(label)
        starts = (0, self._section_start, self._last_total)
        groups = [self._prices[start:] for start in starts if price and len(self._prices) > start + 1]
        may_be_label = record.texts.get("vat", "") not in self._rates
        is_labelled = not record.texts["product"] or (subject is not None and may_be_label)
        is_sum = is_labelled and price in map(sum, groups)
        is_statistic = (
            may_be_label
            and (is_average(label) or STATISTIC.fullmatch(words_of(label[:100])))
            and any(_is_statistic(price, group) for group in groups)
        )
        if (subject in self._subjects or is_subtotal(label) or is_sum or is_statistic) and not is_escaped(label):
            self._last_total = len(self._prices)
            return True
        self._prices.append(price)
        self._subjects.add(words_of(record.texts.get("category", "")[:100]))
        self._rates |= {record.texts.get("vat", "")} - {""}
        return False


def _is_statistic(price: int, prices: Sequence[int]) -> bool:
    return any(abs(figure - price) < 1 for figure in (fmean(prices), median(prices), min(prices), max(prices)))


def _on_sale(sheet: Sheet, records: Sequence[Record], skipped: SkippedRows) -> list[Record]:
    """Drop the rows of an export that a register cannot sell."""
    is_export = not _is_own_format(sheet) and len(set(sheet.names)) - len(sheet.columns) >= _EXPORT_UNUSED_MIN
    kept = []
    for record in records:
        name, price = record.texts["product"], record.texts["price"]
        active, archived, pricing = (record.texts.get(key, "").lower() for key in ("active", "archived", "open price"))
        if parse_flag(active) is False or active in _INACTIVE or parse_flag(archived):
            skipped.add(NOT_ON_SALE, record.line, name)
        elif price.lower() in _OPEN_PRICE or pricing in _OPEN_PRICE or parse_flag(pricing):
            skipped.add("because there is no fixed price", record.line, name)
        elif not price and (is_export or (not name and not any(sheet.texts(record.cells).values()))):
            skipped.add("because there is no price", record.line, name)
        else:
            kept.append(record)
    return kept


def _fill_categories(sheet: Sheet, records: Sequence[Record], note: Note) -> None:
    """Repeat a category that leads its rows and is stated once per group, as merged cells are saved in CSV."""
    stated = [record.texts["category"] for record in records]
    is_leading = sheet.columns.get("category", sheet.width) < sheet.columns["product"] < sheet.columns["price"]
    if not (is_leading and stated and stated[0]) or any(above == below != "" for above, below in pairwise(stated)):
        return
    deposits = {record.texts.get("deposit", "").casefold() for record in records}
    filled, category = [], ""
    for record in records:
        category = record.texts["category"] or category
        if not record.texts["category"] and record.texts["product"].casefold() not in deposits:
            record.texts["category"] = category
            filled.append(record.line)
    if filled:
        note(f"An empty category repeats the one above it, as with merged cells: {sheet.places(filled)}.")


def _shorten_categories(sheet: Sheet, records: Sequence[Record], note: Note) -> None:
    """Reduce an export's category paths, such as `All / Saleable / Drinks`, to their last part."""
    shortened = []
    for record in records:
        path = record.texts["category"]
        if sheet.is_synonym("category") or len(unescape_name(path)) > PRODUCT_NAME_CHARS_MAX:
            record.texts["category"] = path.rpartition(" / " if _ROOT_CATEGORY.match(path) else " > ")[2]
            shortened += [record.line] if record.texts["category"] != path else []
    if shortened:
        note(f"Only the last part of a category path is used: {sheet.places(shortened)}.")
