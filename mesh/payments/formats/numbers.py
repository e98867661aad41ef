"""Numbers and amounts as people, spreadsheets and banks write them."""

import re
from decimal import Decimal
from typing import Final

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.formats.currency import Currency, half_width

DASHES: Final = "-\u2010\u2011\u2012\u2013\u2014\u2212"
VALUE_CHARS_MAX: Final = 64
_AMBIGUOUS: Final = re.compile(r"[1-9][0-9]{0,2}[.,][0-9]{3}")
_NUMBER: Final = re.compile(
    r"(?P<whole>[0-9]*|[1-9][0-9]{0,2}(?P<group>[ '\u2019.,])[0-9]{3}(?:(?P=group)[0-9]{3})*)"
    rf"(?:(?P<point>[.,])(?:(?P<decimals>[0-9]+)|[{DASHES}]{{1,2}}))?"
)
_SCIENTIFIC: Final = re.compile(r"[0-9](?:[.,][0-9]{1,15})?[Ee][+-]0?[0-9]")


def parse_number(text: str) -> Decimal | None:
    """Parse an unsigned number in any common notation. Return None if it is malformed or ambiguous.

    >>> [str(parse_number(text)) for text in ("1'000", "1.234,50", "6.-", "1.000")]
    ['1000', '1234.50', '6', 'None']
    """
    text = " ".join(text.split())  # Spreadsheets and banks group digits with no-break spaces.
    if _SCIENTIFIC.fullmatch(text):
        return Decimal(text.replace(",", "."))
    match = None if len(text) > VALUE_CHARS_MAX or is_ambiguous(text) else _NUMBER.fullmatch(text)
    if match is None or not (match["whole"] or match["decimals"]) or (match["group"] or "none") == match["point"]:
        return None
    whole = re.sub("[^0-9]", "", match["whole"]) or "0"
    return Decimal(f"{whole}.{match['decimals']}" if match["decimals"] else whole)


def is_ambiguous(text: str) -> bool:
    """Return True for a number like `1.000`, which is a thousand in some countries and one in others."""
    return _AMBIGUOUS.fullmatch(text) is not None


def parse_typed_amount(currency: Currency, text: str, *, maximum_minor: int = AMOUNT_MINOR_MAX) -> int:
    """Parse an amount that was typed or pasted in the office into minor units, or raise `BadAmount`.

    Unlike a register's :meth:`Currency.parse`, this accepts thousands separators that can mean only one thing.

    >>> [parse_typed_amount(Currency("EUR", 2), text) for text in ("1.234,50", "1,234.50", "1 234,50 €")]
    [123450, 123450, 123450]
    """
    number = parse_number(currency.strip_symbol(half_width(text).strip()))
    if number is None or len(f"{number:f}".partition(".")[2]) > currency.exponent:
        return currency.parse(text, maximum_minor=maximum_minor)  # Raises, except for `1.250` with three decimals.
    return currency.parse(f"{number:f}", maximum_minor=maximum_minor)
