"""Amounts, flags and time ranges as spreadsheets and people write them."""

import re
from functools import cache
from typing import Final

from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import quoted
from mesh.payments.formats.currency import CURRENCY_SYMBOLS, BadAmount, Currency, half_width
from mesh.payments.formats.numbers import DASHES, VALUE_CHARS_MAX, parse_number

_SHORTENED: Final = re.compile(r"[0-9][.,][0-9]+E\+?[0-9]+", re.IGNORECASE)
_MORE_SYMBOLS: Final = {
    code: symbols
    for code, *symbols in map(
        str.split,
        """AED د.إ dh; ARS $; BAM km; BGN лв. лв; CHF fr sfr; CLP $; CNY 元; COP $; EGP £; GEL ₾; HUF ft; IDR rp; ILS ₪;
        INR rs rs.; JPY 円; KES ksh; KZT ₸; MAD dh; MYR rm; NGN ₦; PEN s/ s/.; PHP ₱; RON lei; RSD din. дин.; RUB ₽ р.;
        THB ฿; TRY ₺ tl; TWD $ nt$; UAH ₴ грн грн.; UYU $; VND ₫; XAF fcfa; XOF cfa; ZAR r""".split(";"),
    )
}
"""Symbols that spreadsheets add to amounts, besides those that registers accept."""
_FREE: Final = frozenset({"free", "gratis", "kostenlos", "frei", "gratuit", "offert"})
_YES: Final = frozenset({"y", "yes", "true", "1", "x", "j", "ja", "wahr", "o", "oui", "vrai"})
_NO: Final = frozenset({"n", "no", "false", "0", "nein", "falsch", "non", "faux"})

_TIME: Final = r"([0-9]{1,2})(?:(?:[:.]| ?h ?)([0-9]{2})(?::00)?)? ?(?:([ap])\.?m\.?|h|uhr|heures?|hrs)?"
_TIME_RANGE: Final = re.compile(rf"([^0-9]*){_TIME} ?(?:[{DASHES}~]|to|until|till|bis|à|a) ?{_TIME}([^0-9]*)")
_TIME_RANGE_WORDS: Final = frozenset(
    "happy hour hours happyhour hh price prices preis prix tarif night late early from von de eur chf gbp usd".split()
)
"""Words that may accompany a time range. Others may restrict it, as in `Friday 17-19` or `Age 6-12`."""
_DAY_MINUTES: Final = 24 * 60


def parse_amount(text: str, currency: Currency) -> int:
    """Parse an amount into minor units, or raise `BadAmount`. Accepts more notations than a typed amount does.

    >>> [parse_amount(text, Currency("EUR", 2)) for text in ("6,- €", "8€50", "1 250,00", "6.50000")]
    [600, 850, 125000, 650]
    """
    if len(text) > VALUE_CHARS_MAX:
        raise BadAmount(f"{quoted(text)} is not an amount of {currency.code}")
    if text.startswith("="):
        raise BadAmount(f"{text!r} is a formula without a result: enter the amount itself")
    if words_of(text) in _FREE:
        return 0
    bare = _symbols(currency.code).sub("", half_width(text).strip())
    parts = re.fullmatch(rf"([0-9]+)(?: ?{currency.symbol_pattern} ?| )([0-9]{{2}})", bare)
    if parts and currency.exponent == 2:
        bare = f"{parts[1]}.{parts[2]}"
    number = parse_number(bare)
    if number is None:
        if re.match(rf"[{DASHES}]\D{{0,4}}[0-9]", bare):
            raise BadAmount(
                f"{text!r} is negative: list a deposit once, with a positive price. Registers handle its return"
            )
        return currency.parse(text)  # raises, except in a currency with three decimals
    if len(f"{number:f}".partition(".")[2].rstrip("0")) > currency.exponent:
        raise BadAmount(f"{text!r} is not an amount of {currency.code}: round it to {currency.exponent} decimals")
    try:
        return currency.parse(f"{number:.{currency.exponent}f}")
    except BadAmount as error:
        raise BadAmount(f"{quoted(text)}: {error}") from error  # That message has only the normalised number.


@cache
def _symbols(code: str) -> re.Pattern[str]:
    """Return a pattern for a currency's code and symbols around a number, as in `US$6` or `$6 USD`."""
    symbols = {code, *CURRENCY_SYMBOLS.get(code, ()), *_MORE_SYMBOLS.get(code, ())}
    symbols |= {form for s in symbols & {"$", "¥", "kr"} for form in (code[:2] + s, code[0] + s, s + code[:2])}
    symbol = "|".join(map(re.escape, sorted(symbols, key=len, reverse=True)))
    return re.compile(rf"(?i)^(?:(?:{symbol})\s*){{1,2}}(?=[0-9.,])|(?<=[0-9{DASHES[1:]}-])(?:\s*(?:{symbol})){{1,2}}$")


def is_unusual_amount(text: str) -> bool:
    """Return True for the notations of :func:`parse_amount` that the user should confirm: `free`, `2 50`, `5 120`."""
    return words_of(text) in _FREE or re.search(r"[0-9] (?:[0-9]{2}(?![0-9])|[0-9]{3})", text) is not None


def is_shortened_number(text: str) -> bool:
    """Return True for a long number that a spreadsheet has rewritten in scientific notation, losing digits."""
    return _SHORTENED.fullmatch(text) is not None


def is_blank(text: str) -> bool:
    """Return True for an empty cell, or for a placeholder such as a dash."""
    return not text.strip(DASHES) or text.lower() == "n/a"


def parse_flag(text: str) -> bool | None:
    """Parse yes or no. Return None for anything else."""
    word = text.lower()
    return True if word in _YES else False if word in _NO else None


def parse_time_range(heading: str) -> tuple[int, int] | None:
    """Return a heading's (start, end) in minutes since midnight, or None if it is not a time range.

    Raises `ValueError` if it has the form of one, but impossible times.

    >>> parse_time_range("happy hour 5-7pm"), parse_time_range("17h30 à 19h")
    ((1020, 1140), (1050, 1140))
    """
    text = heading.lower().replace("midnight", "12am").replace("noon", "12pm").replace("minuit", "0h")
    match = _TIME_RANGE.fullmatch(text) if len(text) <= VALUE_CHARS_MAX else None
    if match is None or not _TIME_RANGE_WORDS.issuperset(words_of(f"{match[1]} {match[8]}").split()):
        return None
    start, end = _minutes(*match.group(2, 3, 4)), _minutes(*match.group(5, 6, 7))
    # A single am or pm, as in 5-7pm and 11-1pm, implies the shorter of the two possible ranges.
    if match[7] and not match[4] and int(match[2]) <= 12:
        start = (end - (end - start) % (12 * 60)) % _DAY_MINUTES
    elif match[4] and not match[7] and int(match[5]) <= 12:
        end = (start + (end - start) % (12 * 60)) % _DAY_MINUTES
    if start >= _DAY_MINUTES or end > _DAY_MINUTES or start == end:
        raise ValueError(heading)
    return start, end


def _minutes(hour: str, minute: str | None, half: str | None) -> int:
    hours, minutes = int(hour), int(minute or 0)
    if minutes >= 60 or (half and hours > 12):
        raise ValueError(hour)
    return (hours % 12 + (12 if half == "p" else 0) if half else hours) * 60 + minutes
