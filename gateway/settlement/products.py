"""Totals sales by product and VAT rate, from the itemised SALE entries of registers. No I/O.

A sale is included only if all its wristband payments are posted. Refunds are negative lines. VAT is summed from the
receipts and never recomputed. Open amounts, and taps whose SALE entry has not arrived, go under `OPEN_AMOUNT_LABEL`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from gateway.settlement.ledger import Account
from gateway.settlement.posted_amounts import PostedAmount
from gateway.settlement.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.catalogue import Catalogue, decode_catalogue
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import SaleBody, decode_sale
from mesh.entries.staff import decode_staff
from mesh.entries.transaction import Transaction
from mesh.errors import PeerError
from mesh.views.register.sales import OPEN_AMOUNT_LABEL, SalesTotal


@dataclass(frozen=True, slots=True)
class ProductTotals:
    """Totals by product name, and by VAT rate in hundredths of a percent (None if unspecified)."""

    by_name: defaultdict[str, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))
    by_rate: defaultdict[int | None, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))


@dataclass(frozen=True, slots=True)
class SignedSale:
    """A sale with its signing device and that device's timestamp."""

    device: DeviceCertificate
    time_ms: int
    sale: SaleBody


class SaleMatcher:
    """Matches itemised sales with the taps that paid for them."""

    def __init__(self, ledger: VenueLedger) -> None:
        self._ledger = ledger
        self._names = _product_names(ledger)
        self._unmatched: dict[bytes, int] = {}
        """Posted sales amounts by tap id; negative for refunds."""

    def add(self, transactions: Sequence[Transaction], amounts: Sequence[PostedAmount]) -> None:
        """Add one wristband's transactions and their posted amounts."""
        taps = {tx.entry_id: tx.tap_id for tx in transactions}
        for posted in amounts:
            if posted.account is Account.VENUE_SALES and posted.debit_minor and posted.entry_id in taps:
                self._unmatched[taps[posted.entry_id]] = -posted.debit_minor

    def summarise(self) -> tuple[ProductTotals, list[SignedSale]]:
        """Return the product totals and all sales. Call once, after adding every wristband."""
        products, sales = ProductTotals(), list[SignedSale]()
        for device, entry, sale in _unique_sales(self._ledger):
            tap_tenders = [tender for tender in sale.tenders if tender.kind is PaymentMethod.WRISTBAND]
            if all(self._unmatched.get(tender.reference) == tender.amount_minor for tender in tap_tenders):
                for tender in tap_tenders:
                    del self._unmatched[tender.reference]
                for line in sale.order.lines:
                    name = self._names.get((sale.order.catalogue, line.product), OPEN_AMOUNT_LABEL)
                    products.by_name[name].add(line.quantity, line.gross_minor, line.net_minor)
                    products.by_rate[line.rate].add(line.quantity, line.gross_minor, line.net_minor)
            sales.append(SignedSale(device, entry.time_ms, sale))
        for amount in self._unmatched.values():
            products.by_name[OPEN_AMOUNT_LABEL].add(0, amount, None)
            products.by_rate[None].add(0, amount, None)
        return products, sales


def _unique_sales(ledger: VenueLedger) -> Iterator[tuple[DeviceCertificate, Entry, SaleBody]]:
    """Yield each sale once, although a forked log may contain it twice."""
    seen = set[tuple[int, bytes]]()
    for device, entry in ledger.entries_of(Lane.MONEY, Kind.SALE):
        with suppress(PeerError):
            sale = decode_sale(entry.body)
            if (device.serial, sale.nonce) not in seen:
                seen.add((device.serial, sale.nonce))
                yield device, entry, sale


def _product_names(ledger: VenueLedger) -> dict[tuple[bytes, int], str]:
    """Return product names by (catalogue digest, product number)."""
    return {
        (catalogue.digest, product.number): product.name
        for certificate, entry in ledger.entries_of(Lane.CONTROL, Kind.CATALOGUE)
        if Role.MANAGER in certificate.roles
        for catalogue in _decode_if_valid(entry.body)
        for product in catalogue.products
    }


def _decode_if_valid(body: bytes) -> list[Catalogue]:
    try:
        return [decode_catalogue(body)]
    except PeerError:
        return []


def cashier_names(ledger: VenueLedger) -> dict[int, str]:
    """Return names by cashier number from all published staff lists."""
    names: dict[int, str] = {}
    for certificate, entry in ledger.entries_of(Lane.CONTROL, Kind.STAFF):
        if Role.MANAGER in certificate.roles:
            with suppress(PeerError):
                names |= {cashier.number: cashier.name for cashier in decode_staff(entry.body).cashiers}
    return names
