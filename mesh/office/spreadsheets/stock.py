"""Parser for a list of deliveries, or a stock count.

The columns are `bar`, `product` and `number`. A negative quantity removes stock; zero or an empty cell is ignored. An
empty `bar` repeats the one above it. In a count, zero means that nothing is left.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.core.device_name import check_device_name, folded_name
from mesh.errors import LocalError
from mesh.limits import STOCK_NUMBER_MAX, STOCK_ROWS_MAX
from mesh.office.spreadsheets.grid import BadSheet, Grid, Note, cell_at, ignore_note, quoted
from mesh.office.spreadsheets.sections import AS_TOTAL, SkippedRows, lone_text, total_subject, undecorated
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, Sheet, format_problems, read_sheet, suggestion
from mesh.office.spreadsheets.values import is_blank
from mesh.payments.formats.currency import half_width
from mesh.payments.formats.numbers import DASHES, is_ambiguous, parse_number

COLUMNS: Final = ("bar", "product", "number")
_PIECES: Final = re.compile(r"(?i)(?<=[0-9])\s*(?:x|pcs?|pces?|pieces|pièces|units|ea|stk?|stck|stück|stuks)\.?$")


class BadStock(LocalError):
    """The delivery list is invalid. The message gives each error with its line."""


def read_stock(
    data: bytes | Grid,
    products: Mapping[str, int],
    bars: Sequence[str],
    *,
    note: Note = ignore_note,
    is_count: bool = False,
) -> dict[tuple[str, int], int]:
    """Return quantities by (bar, product number), or raise :class:`BadStock`.

    `products` maps product names to numbers, and `bars` are the names of enrolled devices.
    """
    try:
        sheet = read_sheet(data, COLUMNS, COLUMNS, note=note)
    except BadSheet as error:
        raise _list_error(str(error)) from error
    numbers = {name.casefold(): number for name, number in products.items()}
    spellings = {folded_name(bar): bar for bar in reversed(bars)}
    quantities: dict[tuple[str, int], int] = {}
    lines: dict[tuple[str, int], int] = {}
    split_lines = _split_thousands(sheet, note)
    skipped = SkippedRows(sheet)
    rows, unusable = _delivery_rows(sheet, numbers, spellings, skipped, note), skipped.unusable_cells()
    problems = list(unusable.values())
    for line, cells, texts in (row for row in rows if row[0] not in unusable):
        bar = spellings.setdefault(folded_name(texts["bar"]), texts["bar"])
        product, number = numbers.get(texts["product"].casefold()), _parse_quantity(texts["number"])
        problem = split_lines.get(line) or sheet.misfit(cells) or check_device_name(bar)
        if problem is not None:
            problems.append(f"{sheet.place(line)}: {problem}")
        elif product is None:
            hint = suggestion(texts["product"], products if len(problems) < PROBLEMS_SHOWN_MAX else ())
            problems.append(f"{sheet.place(line)}: {quoted(texts['product'])} is not on the price list{hint}")
        elif number is None:
            problems.append(f"{sheet.place(line)}: {_quantity_error(texts['number'], is_count=is_count)}")
        elif is_count and number < 0:
            problems.append(f"{sheet.place(line)}: a count cannot be negative")
        elif (first := lines.setdefault((bar, product), line)) != line:
            problems.append(
                f"{sheet.place(line)}: {texts['product']} for {bar} duplicates {sheet.place(first)}: combine them"
            )
        elif number or (is_count and not is_blank(texts["number"])):
            quantities[bar, product] = number
    if not problems and not quantities:
        problems.append("the list has no quantities")
    if problems:
        raise _list_error(format_problems(problems))
    return quantities


def _delivery_rows(
    sheet: Sheet, products: Mapping[str, int], bars: Mapping[str, str], skipped: SkippedRows, note: Note
) -> list[tuple[int, list[str], dict[str, str]]]:
    """Return each row's line, cells and texts, without headings and totals, and with empty bars filled in."""
    rows = []
    repeated: list[int] = []
    bar_above, quantity_count = "", 0
    for line, cells in sheet.rows:
        texts = sheet.texts(cells)
        label = texts["product"] or texts["bar"]
        is_product = texts["product"].casefold() in products
        if not is_product and (total_subject(label) is not None or total_subject(texts["bar"]) == ""):
            skipped.add(AS_TOTAL, line, label)
        elif not is_product and not texts["number"] and (heading := lone_text(cells)) is not None:
            skipped.add("as a heading", line, heading)
            # A heading that names a bar applies to the rows below it. Another text in that column ends the bar above.
            bar_above = bars.get(folded_name(undecorated(heading)), "" if texts["bar"] else bar_above)
        elif is_product and total_subject(texts["bar"]) == "" and folded_name(texts["bar"]) not in bars:
            skipped.add(AS_TOTAL, line, label)
        else:
            if bar_above and not texts["bar"]:
                repeated.append(line)
            bar_above = texts["bar"] = texts["bar"] or bar_above
            if is_blank(texts["number"]):
                skipped.add("because there is no quantity", line, label)
            quantity_count += _parse_quantity(texts["number"]) != 0
            if quantity_count > STOCK_ROWS_MAX:
                raise _list_error(f"the list has {len(sheet.rows)} lines; the limit is {STOCK_ROWS_MAX}, so split it")
            rows.append((line, cells, texts))
    skipped.report(note)
    if repeated:
        note(f"An empty bar repeats the one above it, as with merged cells: {sheet.places(repeated)}.")
    return rows


def _parse_quantity(text: str) -> int | None:
    """Parse a signed quantity. Return None if it is malformed, ambiguous or too large."""
    if is_blank(text):
        return 0
    text = _PIECES.sub("", half_width(text))
    digits = text.lstrip(f"+{DASHES}")
    number = parse_number(digits.lstrip()) if len(text) - len(digits) <= 1 else None
    if number is None or number > STOCK_NUMBER_MAX or number % 1:
        return None
    return -int(number) if text[0] in DASHES else int(number)


def _quantity_error(text: str, *, is_count: bool) -> str:
    if is_ambiguous(text.lstrip(f"+{DASHES} ")):
        return f"{text!r} may be thousands or decimals: write a whole number without a separator, like 1000"
    hint = "" if is_count else " (24 adds, -24 removes)"
    return f"{quoted(text)} is not a whole number up to {STOCK_NUMBER_MAX}{hint}"


def _split_thousands(sheet: Sheet, note: Note) -> dict[int, str]:
    """Return an error for each line where the comma of `1,000` evidently split the number, and note doubtful ones."""
    index = sheet.columns["number"]
    problems, doubtful = {}, []
    for line, cells in sheet.rows if sheet.source.bare_commas else ():
        number, rest = cell_at(cells, index), cell_at(cells, index + 1)
        if not is_ambiguous(f"{number.lstrip(DASHES)},{rest}"):
            continue
        if rest == "000" or not cell_at(sheet.names, index + 1):
            problems[line] = f"'{number},{rest}' looks like one number, but is in two columns: write {number}{rest}"
        else:
            doubtful.append(line)
    if doubtful:
        note(f"A comma ends the number, so 1,200 is read as 1: check {sheet.places(doubtful)}.")
    return problems


def _list_error(problems: str) -> BadStock:
    return BadStock(f"{problems}. Nothing was recorded: correct the list and try again")
