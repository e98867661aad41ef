"""A currency and exact amounts in it: integers of the minor unit (cents), never floats (ISO 4217)."""

import re
from dataclasses import dataclass
from typing import Final

from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.messages import Number, _

CURRENCY_EXPONENT_MAX: Final = 4
_CODE: Final = re.compile(r"[A-Z]{3}")
_WHOLE_DIGITS: Final = 12
_GROUPED_MIN: Final = 10_000
_DECIMALS: Final = r"(?:(?P<point>[.,])(?P<decimals>[0-9]{1,4}))?"
_THOUSANDS: Final = re.compile(r"[0-9]{1,3}(?:[.,'\u2019\s][0-9]{3})+(?:[.,][0-9]*)?")
CURRENCY_SYMBOLS: Final = {
    "EUR": ("€", "euro", "euros"),
    "GBP": ("£",),
    **dict.fromkeys("USD AUD CAD NZD HKD SGD MXN".split(), ("$",)),
    **dict.fromkeys("JPY CNY".split(), ("¥",)),
    **dict.fromkeys("SEK NOK DKK ISK".split(), ("kr", "kr.")),
    "CHF": ("fr.", "sfr."),
    "PLN": ("zł",),
    "CZK": ("kč",),
    "BRL": ("r$",),
    "INR": ("₹",),
    "KRW": ("₩",),
}
"""Currency symbols that are accepted in place of the code, in any letter case."""
_HALF_WIDTH: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | {
    0xFFE1: 0x00A3,
    0xFFE5: 0x00A5,
    0xFFE6: 0x20A9,
}
"""Translation table for the full-width characters of East Asian keyboards."""
_EXPONENTS: Final = {
    **dict.fromkeys("BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF".split(), 0),
    **dict.fromkeys("BHD IQD JOD KWD LYD OMR TND".split(), 3),
    **dict.fromkeys("CLF UYW".split(), 4),
}
"""ISO 4217 list one: the currencies whose minor unit is not a hundredth."""


class BadAmount(LocalError):
    """An amount or currency code is invalid or ambiguous."""


@dataclass(frozen=True, slots=True)
class Currency:
    """An ISO 4217 code and the number of decimal places of its minor unit."""

    code: str
    exponent: int

    def format(self, amount_minor: int) -> str:
        """Format an amount of minor units for display.

        >>> Currency("EUR", 2).format(-650)
        'EUR -6.50'
        """
        return Number(f"{self.code} {self.format_plain(amount_minor)}")

    def format_plain(self, amount_minor: int) -> str:
        """Format an amount of minor units without the currency code."""
        sign, digits = "-" if amount_minor < 0 else "", str(abs(amount_minor)).rjust(self.exponent + 1, "0")
        if self.exponent:
            digits = f"{digits[: -self.exponent]}.{digits[-self.exponent :]}"
        return Number(sign + digits)

    def grouped(self) -> Currency:
        """Return this currency with a narrow space between the thousands of long amounts. Only for pages.

        >>> Currency("EUR", 2).grouped().format(10_000_000).split()
        ['EUR', '100', '000.00']
        """
        return _GroupedCurrency(self.code, self.exponent)

    def parse(self, text: str, *, maximum_minor: int = AMOUNT_MINOR_MAX) -> int:
        """Parse a typed amount into minor units, or raise :class:`BadAmount`.

        The currency's symbol or code may precede or follow it. A comma before one or two digits is a decimal point.
        Thousands separators are rejected as ambiguous. The default maximum is that of one payment.

        >>> Currency("EUR", 2).parse("6,50 €")
        650
        """
        bare = self.strip_symbol(half_width(text).strip())
        digits_max = max(_WHOLE_DIGITS, len(str(maximum_minor)))
        match = re.fullmatch(rf"(?P<whole>[0-9]{{0,{digits_max}}}){_DECIMALS}", bare)
        decimals_max = {".": self.exponent, ",": min(2, self.exponent)}
        if not bare or match is None or len(match["decimals"] or "") > decimals_max.get(match["point"], 0):
            raise BadAmount(self._syntax_error(text, bare))
        amount_minor = int((match["whole"] or "0") + (match["decimals"] or "").ljust(self.exponent, "0"))
        if amount_minor > maximum_minor:
            limit = self.format(maximum_minor)
            raise BadAmount(_("{text} is above the maximum of {limit}").format(text=text, limit=limit))
        return amount_minor

    @property
    def symbol_pattern(self) -> str:
        """A regular expression for the currency's code and symbols, in any letter case."""
        return f"(?i:{'|'.join(map(re.escape, (self.code, *CURRENCY_SYMBOLS.get(self.code, ()))))})"

    def strip_symbol(self, text: str) -> str:
        """Remove the currency's code or symbol from before or after a number."""
        symbol = self.symbol_pattern
        return re.sub(rf"^{symbol}\s*(?=[0-9.,])|(?<=[0-9\u2013\u2014-])\s*{symbol}$", "", text, count=1)

    def _syntax_error(self, text: str, bare: str) -> str:
        if _THOUSANDS.fullmatch(bare) is None:
            message = _("{text} is not an amount of {code}: write it like {example}")
        elif self.exponent:
            message = _(
                "{text} is ambiguous: write thousands without a separator, like {thousands}, and decimals like "
                "{example}"
            )
        else:
            message = _("{text} is ambiguous: write thousands without a separator, like {thousands}")
        example, thousands = self.format(1250)[4:], self.format(1250 * 10**self.exponent)[4:]
        if self.exponent <= 2:  # With more decimals, `parse` takes no decimal comma.
            example = Number(example)
            thousands = Number(thousands)
        return message.format(text=repr(text), code=self.code, example=example, thousands=thousands)


class _GroupedCurrency(Currency):
    """Unlike a comma, a space is no language's decimal separator, and the office's forms read it back."""

    __slots__ = ()

    def format_plain(self, amount_minor: int) -> str:
        whole, point, decimals = super().format_plain(amount_minor).partition(".")
        if abs(int(whole)) >= _GROUPED_MIN:
            whole = f"{int(whole):,}".replace(",", "\N{NARROW NO-BREAK SPACE}")
        return Number(whole + point + decimals)


def half_width(text: str) -> str:
    """Replace full-width letters, digits and symbols with their ordinary forms.

    >>> half_width("\uff16\uff0e\uff15")
    '6.5'
    """
    return text.translate(_HALF_WIDTH)


def currency_of(code: str) -> Currency:
    """Return the currency with its ISO 4217 exponent. Raises `BadAmount` unless `code` is three capital letters.

    >>> currency_of("JPY")
    Currency(code='JPY', exponent=0)
    """
    if not is_currency_code(code):
        message = _("{code} is not a currency: give three capital letters (ISO 4217), for example EUR")
        raise BadAmount(message.format(code=repr(code)))
    return Currency(code, _EXPONENTS.get(code, 2))


def is_currency_code(code: str) -> bool:
    return _CODE.fullmatch(code) is not None
