"""The customer's receipt: as data, and as fixed-width text.

All figures come from the SALE entry and its supplement. VAT and payments are groupings of the sale's postings, so they
agree to the cent with every report.
"""

import unicodedata
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from rich.cells import cell_len

from mesh.messages import Number, _
from mesh.payments.entries.sale import LineKind, OrderLine, SaleBody
from mesh.payments.formats.currency import Currency
from mesh.payments.views.sales.postings import PAYMENT_ACCOUNTS, sale_postings
from mesh.payments.views.sales.totals import vat_by_rate
from mesh.values import replace
from reader.payments.table import HANDLERS

type Translate = Callable[[str], str]
_LINE_LABELS: Final = {
    LineKind.GOODS: _("Goods"),
    LineKind.CUP_OUT: _("Cup deposit"),
    LineKind.CUP_BACK: _("Cup returned"),
    LineKind.TIP: _("Tip"),
}

CONSOLE_COLUMNS: Final = 42
"""The width of a receipt on standard output, including its JSON event."""
_JOINERS: Final = "\u200c\u200d"
"""Not printable by themselves, but Persian words and some emoji need them."""
_LEFT_TO_RIGHT: Final = "\u200e"


@dataclass(frozen=True, slots=True)
class ReceiptHeading:
    seller: str
    """The venue's or trader's name."""
    register: str
    """The device's name."""
    sold_at: str
    """Local date and time with seconds."""
    entry_id: bytes
    """The id of the SALE entry."""
    offline: bool = False
    copy: int | None = 0
    """0 for the original, 1 for the first printed copy, and None for an unnumbered copy on a screen."""
    receipt_id: Callable[[int], str] = str
    """Formats a receipt number with the register's series."""
    seller_details: tuple[str, ...] = ()
    """The seller's legal name, address and registration numbers, one per line."""
    is_french: bool = False
    """True under French fiscal rules, by which a copy says DUPLICATA in any language."""


@dataclass(frozen=True, slots=True)
class ReceiptItem:
    """A line of the receipt. Refunded lines have negative amounts."""

    name: str
    line: OrderLine


@dataclass(frozen=True, slots=True)
class ReceiptVat:
    """The sum of all lines with one rate, in hundredths of a percent."""

    rate: int
    net_minor: int
    vat_minor: int


@dataclass(frozen=True, slots=True)
class ReceiptRow:
    text: str
    bold: bool = False


@dataclass(frozen=True, slots=True)
class CustomerReceipt:
    """The contents of a receipt. Its texts contain no control characters."""

    heading: ReceiptHeading
    number: int
    corrects: int | None
    """For a refund, the original receipt's number, or 0 if that is unknown. None for a sale."""
    items: tuple[ReceiptItem, ...]
    vat: tuple[ReceiptVat, ...]
    """The highest rate first."""
    tenders: tuple[tuple[str, int], ...]
    """The label and amount of each payment method used, in minor units, after change and rounding."""
    currency: Currency
    translate: Translate = str
    rounding_minor: int = 0
    """The payments less the total."""

    @property
    def total_minor(self) -> int:
        """VAT included."""
        return sum(item.line.gross_minor for item in self.items)

    @property
    def net_minor(self) -> int:
        """The net total of the lines that have a VAT rate."""
        return sum(vat.net_minor for vat in self.vat)

    @property
    def vat_minor(self) -> int:
        return sum(vat.vat_minor for vat in self.vat)

    @property
    def entry(self) -> str:
        """A short form of the entry id, by which the sale can be looked up."""
        return self.heading.entry_id.hex()[:8]

    def as_copy(self, copy: int | None) -> CustomerReceipt:
        return replace(self, heading=replace(self.heading, copy=copy))

    def text(self, width: int) -> str:
        """Lay the receipt out in `width` columns, usually 42 or 32."""
        return "\n".join(row.text for row in self.rows(width))

    def rows(self, width: int, transliterate: Callable[[str], str] = str) -> list[ReceiptRow]:
        """Lay the receipt out as rows. `transliterate` is applied first, because it may change a text's width."""
        rows: list[ReceiptRow] = []

        def add(text: str, amount_minor: int | None = None, *, bold: bool = False) -> None:
            amount = "" if amount_minor is None else self._amount(amount_minor)
            rows.extend(ReceiptRow(row, bold) for row in wrap_row(transliterate(text), amount, width))

        line = ReceiptRow("-" * width)
        for text in filter(None, (*self._origin(), *self._titles())):
            add(text)
        rows.append(line)
        for item in self.items:
            add(f"{item.line.quantity} {_end_right_to_left(item.name)}", item.line.gross_minor)
            if details := ", ".join(self._details(item.line)):
                add(details)
        rows.append(line)
        add(self._total(), self.total_minor, bold=True)
        for text, vat_minor in self._vat():
            add(text, vat_minor)
        rows.append(line)
        for name, paid_minor in self._payments():
            add(name, paid_minor)
        for text in self._footer():
            add(text)
        return rows

    def _origin(self) -> tuple[str, ...]:
        heading = self.heading
        return heading.seller, *heading.seller_details, heading.register, heading.sold_at

    def _titles(self) -> list[str]:
        titles = [self._render(_("Receipt {number}"), number=self.heading.receipt_id(self.number))]
        if self.heading.copy != 0:
            template = "DUPLICATA {number}" if self.heading.is_french else _("COPY {number}")
            titles.append(self._render(template, number=self.heading.copy or "").strip())
        if self.corrects is not None:
            title = _("Refund of receipt {number}") if self.corrects else _("Refund of an earlier receipt")
            titles.append(self._render(title, number=self.heading.receipt_id(self.corrects)))
        return titles

    def _details(self, line: OrderLine) -> Iterator[str]:
        if line.quantity != 1 or line.discount_minor:
            yield self._render(_("{amount} each"), amount=self._amount(line.unit_minor))
        if line.discount_minor:
            yield self._render(_("discount {amount}"), amount=self._amount(line.discount_minor))
        if line.rate is not None:
            yield self._render(_("VAT {rate}"), rate=_percent(line.rate))
        if line.net_minor is not None:
            yield self._render(_("net {amount}"), amount=self._amount(line.net_minor))

    def _total(self) -> str:
        return self._render(_("TOTAL {currency}"), currency=self.currency.code)

    def _vat(self) -> Iterator[tuple[str, int]]:
        """A line for each rate, and their sum where there are several."""
        for vat in self.vat:
            label = self._render(_("VAT {rate} on {net}"), rate=_percent(vat.rate), net=self._amount(vat.net_minor))
            yield label, vat.vat_minor
        if len(self.vat) > 1:
            yield self._render(_("Total VAT on {net}"), net=self._amount(self.net_minor)), self.vat_minor

    def _payments(self) -> list[tuple[str, int]]:
        rounding = [(self._render(_("Rounding")), self.rounding_minor)] if self.rounding_minor else []
        return [*rounding, *self.tenders]

    def _footer(self) -> list[str]:
        offline = [self._render(_("Sold offline"))] if self.heading.offline else []
        return [*offline, self._render(_("Ref. {entry}"), entry=self.entry)]

    def _render(self, template: str, **values: str | int) -> str:
        return self.translate(template.format(**values))

    def _amount(self, amount_minor: int) -> str:
        return self.translate(self.currency.format_plain(amount_minor))


def build_receipt(
    sale: SaleBody,
    heading: ReceiptHeading,
    name_of: Callable[[OrderLine], str],
    currency: Currency,
    corrects: int = 0,
    translate: Translate = str,
    *,
    rounding_minor: int = 0,
) -> CustomerReceipt:
    """Build the receipt of a sale.

    `name_of` returns a line's product name, or an empty string. `corrects` is the refunded receipt's number, if known.
    """
    items = tuple(ReceiptItem(_name(line, _one_line(name_of(line)), translate), line) for line in sale.order.lines)
    postings = sale_postings(sale, rounding_minor)
    vat = [
        ReceiptVat(rate, total.net_minor, total.vat_minor)
        for rate, total in vat_by_rate(postings).items()
        if rate is not None and total.net_minor is not None
    ]
    vat.sort(key=lambda total: total.rate, reverse=True)
    tenders: defaultdict[str, int] = defaultdict(int)
    for posting in postings:
        if posting.account is PAYMENT_ACCOUNTS[posting.method]:
            tenders[translate(HANDLERS[posting.method].label)] += posting.amount_minor
    heading = replace(
        heading,
        seller=_one_line(heading.seller),
        seller_details=tuple(map(_one_line, heading.seller_details)),
        register=_one_line(heading.register),
        sold_at=_one_line(heading.sold_at),
    )
    original = corrects if sale.about else None
    return CustomerReceipt(
        heading, sale.number, original, items, tuple(vat), tuple(tenders.items()), currency, translate, rounding_minor
    )


def _name(line: OrderLine, name: str, translate: Translate) -> str:
    """Name a line: goods by their product name, deposits also by their direction."""
    label = translate(_LINE_LABELS[line.kind])
    if not name:
        return label
    return name if line.kind is LineKind.GOODS else f"{label}: {name}"


def _percent(rate: int) -> str:
    """Format hundredths of a percent.

    >>> _percent(550)
    '5.5%'
    """
    return Number(f"{rate / 100:g}%")


def _one_line(text: str) -> str:
    """Collapse whitespace and replace control characters, which could alter the surrounding text."""
    return "".join(char if char.isprintable() or char in _JOINERS else "\ufffd" for char in " ".join(text.split()))


def _end_right_to_left(name: str) -> str:
    """Append a left-to-right mark to Arabic or Hebrew, so that a following amount is not reordered."""
    is_right_to_left = any(unicodedata.bidirectional(char) in {"R", "AL"} for char in name)
    return name + _LEFT_TO_RIGHT if is_right_to_left else name


def wrap_row(text: str, amount: str, width: int) -> list[str]:
    """Word-wrap the text, and right-align the amount on its last row."""
    room = width - len(amount) - 1 if amount else width
    rows = [""]
    for word in text.split():
        joined = f"{rows[-1]} {word}" if rows[-1] else word
        if cell_len(joined) <= room:
            rows[-1] = joined
            continue
        if rows[-1]:
            rows.append("")
        for character in word:
            if cell_len(rows[-1] + character) > room:
                rows.append("")
            rows[-1] += character
    if amount:
        rows[-1] += " " * (width - cell_len(rows[-1]) - len(amount)) + amount
    return rows
