"""A guest's receipt: as data, as text for a screen or a printer, and short enough for a QR code. Pure.

It repeats what the SALE entry says. VAT per rate is the sum of what the lines say, never worked out again: so lines,
rates and total agree to the cent, here and in the books.
"""

from __future__ import annotations

import unicodedata
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from mesh.core.currency import Currency
from mesh.entries.sale import LineKind, OrderLine, SaleBody

Say: TypeAlias = Callable[[str], str]
"""Gives an English text as people here read it (reader/display/translation.py)."""
WORDS: Final[Mapping[str, str]] = {
    # Kinds of line, and of tender, by their names: their numbers begin at 0 for both.
    "GOODS": "Goods",
    "CUP_OUT": "Cup deposit",
    "CUP_BACK": "Cup returned",
    "TIP": "Tip",
    "WRISTBAND": "Wristband",
    "CARD": "Card",
    "CASH": "Cash",
    "VOUCHER": "Voucher",
    "GIVEN": "Given free",
    # Everything else that stands on a receipt.
    "receipt": "Receipt {number}",
    "copy": "COPY {number}",
    "corrects": "Takes back receipt {number}",
    "corrects some": "Takes back an earlier receipt",
    "offline": "Sold offline",
    "each": "{amount} each",
    "discount": "discount {amount}",
    "rate": "VAT {rate}",
    "net": "net {amount}",
    "total": "TOTAL {currency}",
    "VAT": "VAT {rate} of {net} net",
    "all VAT": "All VAT, of {net} net",
    "lines": "Lines: {count}",
    "entry": "Entry {entry}",
}
"""Every word on a receipt."""

QR_TEXT_BYTES_MAX: Final = 400
"""UTF-8 in the QR code: 69 modules a side at error correction L, each 1 mm on a 7-inch display."""
_REGISTER_BYTES_MAX: Final = 64
_SOLD_AT_BYTES_MAX: Final = 32
_JOINERS: Final = "\u200c\u200d"
"""Not printable by themselves, but Persian words and some emoji need them."""
_LEFT_TO_RIGHT: Final = "\u200e"


@dataclass(frozen=True, slots=True)
class ReceiptHeading:
    """What a receipt says besides the sale."""

    seller: str
    """The venue's or trader's name."""
    register: str
    """The device's name."""
    sold_at: str
    """Local date and time with seconds."""
    entry_id: bytes
    """Of the SALE entry."""
    offline: bool = False
    """Sold without a network."""
    copy: int = 0
    """1 for the first copy that is printed after the original."""


@dataclass(frozen=True, slots=True)
class ReceiptItem:
    """One line. What is taken back has a negative amount."""

    name: str
    quantity: int
    unit_minor: int
    discount_minor: int
    """Of the whole line, never negative."""
    amount_minor: int
    """VAT included."""
    rate: int | None
    """Hundredths of a percent of VAT; None where the venue stated none."""
    net_minor: int | None


@dataclass(frozen=True, slots=True)
class ReceiptVat:
    """The sum of all lines with one rate, in hundredths of a percent."""

    rate: int
    net_minor: int
    vat_minor: int


@dataclass(frozen=True, slots=True)
class ReceiptRow:
    """One row of text, as wide as the paper at most."""

    text: str
    bold: bool = False


@dataclass(frozen=True, slots=True)
class CustomerReceipt:
    """Everything that a guest is told about a sale; texts have no control characters."""

    heading: ReceiptHeading
    number: int
    corrects: int | None
    """The number of the receipt that this one takes back, 0 where it is not known; None: it takes none back."""
    items: tuple[ReceiptItem, ...]
    vat: tuple[ReceiptVat, ...]
    """The highest rate first."""
    tenders: tuple[tuple[str, int], ...]
    """What was paid by each means, in the minor unit, without the change."""
    currency: Currency
    translate: Say = str

    @property
    def total_minor(self) -> int:
        """VAT included."""
        return sum(item.amount_minor for item in self.items)

    @property
    def net_minor(self) -> int:
        """Of the lines that have a rate."""
        return sum(one.net_minor for one in self.vat)

    @property
    def vat_minor(self) -> int:
        return sum(one.vat_minor for one in self.vat)

    @property
    def entry(self) -> str:
        """The first 8 characters of the entry's id: by them the sale is found later."""
        return self.heading.entry_id.hex()[:8]

    def text(self, width: int) -> str:
        """For paper or a screen of 42 or 32 columns."""
        return "\n".join(row.text for row in self.rows(width))

    def rows(self, width: int, spelled: Callable[[str], str] = str) -> list[ReceiptRow]:
        """The same row by row. `spelled` writes a text with the letters that a printer has, before it is laid out."""
        rows: list[ReceiptRow] = []

        def add(text: str, amount_minor: int | None = None, *, bold: bool = False) -> None:
            amount = "" if amount_minor is None else self._amount(amount_minor)
            rows.extend(ReceiptRow(row, bold) for row in _wrap(spelled(text), amount, width))

        line = ReceiptRow("-" * width)
        heading = self.heading
        for text in filter(None, (heading.seller, heading.register, heading.sold_at, *self._titles())):
            add(text)
        rows.append(line)
        for item in self.items:
            add(f"{item.quantity} {_end_right_to_left(item.name)}", item.amount_minor)
            if details := ", ".join(self._details(item)):
                add(details)
        rows.append(line)
        add(self._total(), self.total_minor, bold=True)
        for text, vat_minor in self._vat():
            add(text, vat_minor)
        rows.append(line)
        for name, paid_minor in self.tenders:
            add(name, paid_minor)
        for text in self._ending():
            add(text)
        return rows

    def qr_text(self) -> str:
        """The whole receipt for a QR code: a phone shows it without any network.

        Where it would take more than `QR_TEXT_BYTES_MAX`, the lines are only counted.
        """
        heading, titles, ending = self.heading, self._titles(), self._ending()
        total = f"{self._total()} {self._amount(self.total_minor)}"
        vat = [f"{text}: {self._amount(vat_minor)}" for text, vat_minor in self._vat()]
        tenders = [f"{name} {self._amount(paid_minor)}" for name, paid_minor in self.tenders]
        items = map(self._qr_item, self.items)
        whole = [heading.seller, heading.register, heading.sold_at, *titles, *items, total, *vat, *tenders, *ending]
        where = _truncate(heading.register, _REGISTER_BYTES_MAX), _truncate(heading.sold_at, _SOLD_AT_BYTES_MAX)
        summary = [*where, *titles, self._said("lines", count=len(self.items)), total]
        # With the few rates that a country has the summary fits; with only their sum it always does.
        choices = whole, [*summary, *vat, *ending], [*summary, *vat[-1:], *ending]
        texts = ("\n".join(filter(None, rows)) for rows in choices)
        return next(text for text in texts if len(text.encode()) <= QR_TEXT_BYTES_MAX)

    def _qr_item(self, item: ReceiptItem) -> str:
        details = ", ".join(self._details(item, net=False))
        text = f"{item.quantity} {_end_right_to_left(item.name)} {self._amount(item.amount_minor)}"
        return f"{text} ({details})" if details else text

    def _titles(self) -> list[str]:
        titles = [self._said("receipt", number=self.number)]
        if self.heading.copy:
            titles.append(self._said("copy", number=self.heading.copy))
        if self.corrects is not None:
            titles.append(self._said("corrects" if self.corrects else "corrects some", number=self.corrects))
        return titles

    def _details(self, item: ReceiptItem, *, net: bool = True) -> Iterator[str]:
        if item.quantity != 1 or item.discount_minor:
            yield self._said("each", amount=self._amount(item.unit_minor))
        if item.discount_minor:
            yield self._said("discount", amount=self._amount(item.discount_minor))
        if item.rate is not None:
            yield self._said("rate", rate=_percent(item.rate))
        if net and item.net_minor is not None:
            yield self._said("net", amount=self._amount(item.net_minor))

    def _total(self) -> str:
        return self._said("total", currency=self.currency.code)

    def _vat(self) -> Iterator[tuple[str, int]]:
        """A line for each rate, and their sum where there are several."""
        for one in self.vat:
            yield self._said("VAT", rate=_percent(one.rate), net=self._amount(one.net_minor)), one.vat_minor
        if len(self.vat) > 1:
            yield self._said("all VAT", net=self._amount(self.net_minor)), self.vat_minor

    def _ending(self) -> list[str]:
        return [*([self._said("offline")] if self.heading.offline else []), self._said("entry", entry=self.entry)]

    def _said(self, word: str, **values: str | int) -> str:
        return self.translate(WORDS[word].format(**values))

    def _amount(self, amount_minor: int) -> str:
        return self.currency.format(amount_minor).removeprefix(f"{self.currency.code} ")


def build_receipt(
    sale: SaleBody,
    heading: ReceiptHeading,
    name_of: Callable[[OrderLine], str],
    currency: Currency,
    corrects: int = 0,
    say: Say = str,
) -> CustomerReceipt:
    """The receipt of a sale.

    `name_of` gives a line's name in the price list that it was sold by, or nothing. `corrects` is the number of the
    receipt that this sale takes back, where the caller knows it. `say` translates.
    """
    items = tuple(
        ReceiptItem(
            _name(line, _one_line(name_of(line)), say),
            line.quantity,
            line.unit_minor,
            line.discount_minor,
            line.gross_minor,
            line.rate,
            line.net_minor,
        )
        for line in sale.order.lines
    )
    tenders: defaultdict[str, int] = defaultdict(int)
    for tender in sale.tenders:
        tenders[say(WORDS[tender.kind.name])] += tender.amount_minor
    heading = replace(
        heading,
        seller=_one_line(heading.seller),
        register=_one_line(heading.register),
        sold_at=_one_line(heading.sold_at),
    )
    taken_back = corrects if sale.about else None
    return CustomerReceipt(
        heading, sale.number, taken_back, items, _vat_of(items), tuple(tenders.items()), currency, say
    )


def display_width(text: str) -> int:
    """How many columns a text takes: East Asian characters and emoji two, accents and joiners none."""
    return sum(
        0 if unicodedata.category(one) in {"Mn", "Me", "Cf"} else 1 + (unicodedata.east_asian_width(one) in {"W", "F"})
        for one in text
    )


def _name(line: OrderLine, name: str, say: Say) -> str:
    """Goods are called by their name; a cup also says which way it goes."""
    word = say(WORDS[line.kind.name])
    if not name:
        return word
    return name if line.kind is LineKind.GOODS else f"{word}: {name}"


def _vat_of(items: tuple[ReceiptItem, ...]) -> tuple[ReceiptVat, ...]:
    sums: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
    for item in items:
        if item.rate is not None and item.net_minor is not None:
            sums[item.rate][0] += item.net_minor
            sums[item.rate][1] += item.amount_minor - item.net_minor
    return tuple(ReceiptVat(rate, *sums[rate]) for rate in sorted(sums, reverse=True))


def _percent(rate: int) -> str:
    """A rate for people.

    >>> _percent(550)
    '5.5%'
    """
    return f"{rate / 100:g}%"


def _one_line(text: str) -> str:
    """The text on one line; a character that could change what stands around it is shown as unknown."""
    return "".join(one if one.isprintable() or one in _JOINERS else "\ufffd" for one in " ".join(text.split()))


def _end_right_to_left(name: str) -> str:
    """A name before an amount. After Arabic or Hebrew a screen would show the amount's digits and sign out of order."""
    from_the_right = any(unicodedata.bidirectional(one) in {"R", "AL"} for one in name)
    return name + _LEFT_TO_RIGHT if from_the_right else name


def _truncate(text: str, bytes_max: int) -> str:
    return text.encode()[:bytes_max].decode(errors="ignore")


def _wrap(text: str, amount: str, width: int) -> list[str]:
    """The text on as many rows as it needs, and the amount at the right end of the last one."""
    room = width - len(amount) - 1 if amount else width
    rows = [""]
    for word in text.split():
        joined = f"{rows[-1]} {word}" if rows[-1] else word
        if display_width(joined) <= room:
            rows[-1] = joined
            continue
        if rows[-1]:
            rows.append("")
        for character in word:
            if display_width(rows[-1] + character) > room:
                rows.append("")
            rows[-1] += character
    if amount:
        rows[-1] += " " * (width - display_width(rows[-1]) - len(amount)) + amount
    return rows
