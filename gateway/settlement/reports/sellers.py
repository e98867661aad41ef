"""Sales and VAT by seller: the organiser, or a trader. No I/O."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.settlement.accounting.takings import TakingsReport
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.formats.csv_export import NameCell, NumberCell
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.reports.labels import rate_title
from mesh.payments.views.sales.postings import SalesAccount
from mesh.payments.views.sales.totals import SalesTotal

_ORGANISER_LABEL: Final = "Organiser"
CREDITS_ITEM: Final = "credits without receipt"
_ITEMS: Final = {
    SalesAccount.GOODS: "goods",
    SalesAccount.REFUNDS: "goods",
    SalesAccount.UNITEMISED: "goods",
    SalesAccount.UNPOSTED: "goods",
    SalesAccount.DEPOSITS_CHARGED: "deposits",
    SalesAccount.DEPOSITS_RETURNED: "deposits",
    SalesAccount.TIPS: "tips",
    SalesAccount.CREDITS: CREDITS_ITEM,
}
_ALWAYS_THE_ORGANISERS: Final = frozenset(
    {SalesAccount.DEPOSITS_CHARGED, SalesAccount.DEPOSITS_RETURNED, SalesAccount.TOP_UPS, SalesAccount.PAYOUTS}
    | {SalesAccount.WRISTBANDS, SalesAccount.VOUCHERS, SalesAccount.TICKETS}
)


class SellerItem(NamedTuple):
    seller: str
    item: str
    rate: int | None

    @property
    def title(self) -> str:
        return self.item.capitalize() + (", no VAT stated" if self.rate is None else f" at {rate_title(self.rate)}")


type SellerSales = Mapping[SellerItem, SalesTotal]


class Sellers:
    def __init__(self, holdings: Holdings) -> None:
        self.book, self.last_night = TraderBook.read(holdings), current_night(find_nights(holdings.views)).number

    def holder(self, serial: int | None, night: int, bar: str) -> str:
        """Return the trader who has a register's takings on its statement, or `ORGANISER`."""
        return (serial and self.book.holder(serial, night, self.last_night, bar)) or ORGANISER

    def sales(self, report: TakingsReport) -> SellerSales:
        """Divide the sales less refunds of a report whose records have their nights. The organiser comes first."""
        parts = [((serial, key.night, key.bar), days[key]) for serial, days in report.days.items() for key in days]
        parts += [((one.body.serial or 0, one.night, one.bar), one.postings()) for one in report.placed]
        totals, order = defaultdict[SellerItem, SalesTotal](SalesTotal), list(_ITEMS.values())
        for place, postings in parts:
            holder = self.holder(*place)
            for one in (one for one in postings if one.account in _ITEMS):
                totals[SellerItem(owner_of(one.account, holder), _ITEMS[one.account], one.rate)].credit(one)
        keys = sorted(totals, key=lambda key: (key.seller.casefold(), order.index(key.item), -(key.rate or 0)))
        return {key: totals[key] for key in keys if totals[key].gross_minor or totals[key].vat_minor}


def owner_of(account: SalesAccount, holder: str) -> str:
    """Return whose account this is at a register of `holder`."""
    return ORGANISER if account in _ALWAYS_THE_ORGANISERS else holder


def seller_label(seller: str) -> str:
    return f"{seller} (trader)" if seller.capitalize() == _ORGANISER_LABEL else seller or _ORGANISER_LABEL


def rate_cell(rate: int | None) -> NumberCell:
    return NumberCell("" if rate is None else f"{rate / 100:g}")


def seller_tables(sales: SellerSales) -> dict[str, list[tuple[str, SalesTotal]]]:
    """Return the rows of each seller's VAT table, by the seller's label. Credits are no sales, and have no row."""
    tables: dict[str, list[tuple[str, SalesTotal]]] = {seller_label(key.seller): [] for key in sales}
    for key, total in sales.items():
        if key.item != CREDITS_ITEM:
            tables[seller_label(key.seller)].append((key.title, total))
    return tables


def seller_credits(sales: SellerSales) -> Counter[str]:
    """Return the credits without a receipt that each seller gave, by the seller's label."""
    credited = (key for key in sales if key.item == CREDITS_ITEM)
    return Counter({seller_label(key.seller): -sales[key].gross_minor for key in credited})


def seller_rows(sales: SellerSales, currency: Currency) -> Iterator[Sequence[str]]:
    yield "seller", "item", "VAT rate", "gross", "net", "VAT"
    for (seller, item, rate), one in sales.items():
        cells = (format_plain_amount(x, currency) for x in (one.gross_minor, one.without_vat_minor, one.vat_minor))
        yield NameCell(seller_label(seller)), item, rate_cell(rate), *cells


def seller_fields(sales: SellerSales) -> list[dict[str, object]]:
    return [
        {"trader": name or None, "item": item, "rate": rate, "gross_minor": one.gross_minor, "vat_minor": one.vat_minor}
        for (name, item, rate), one in sales.items()
    ]
