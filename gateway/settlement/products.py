"""What was sold, by product and by VAT rate, from what registers signed line by line. Pure.

A line counts while all taps that paid it are booked as sales; what was taken back stands there as lines the other way
round. Sums of VAT are sums of receipts, never worked out again. Where a sale's lines have not come yet, or an amount
was typed, it is under "typed amounts".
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
from mesh.entries.sale import PaymentMethod, SaleBody, decode_sale
from mesh.entries.staff import decode_staff
from mesh.entries.transaction import Transaction
from mesh.errors import PeerError
from mesh.views.register.sales import OPEN_AMOUNT_LABEL, SalesTotal


@dataclass(frozen=True, slots=True)
class ProductTotals:
    """By name, and by rate in hundredths of a percent (None: none stated)."""

    by_name: defaultdict[str, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))
    by_rate: defaultdict[int | None, SalesTotal] = field(default_factory=lambda: defaultdict(SalesTotal))


@dataclass(frozen=True, slots=True)
class SignedSale:
    """One sale, with the device that signed it, and when by its clock."""

    device: DeviceCertificate
    time_ms: int
    sale: SaleBody


class SaleMatcher:
    """Matches what was sold with the taps that paid it.

    What a tap is worth is worked out once, by who reads all wristbands.
    """

    def __init__(self, ledger: VenueLedger) -> None:
        self._ledger = ledger
        self._names = _product_names(ledger)
        self._booked: dict[bytes, int] = {}
        """By tap id: what was sold with it, less than nothing where it was given back."""

    def add(self, facts: Sequence[Transaction], worths: Sequence[PostedAmount]) -> None:
        """Take in one wristband: its taps, and what they are worth."""
        taps = {fact.entry_id: fact.tap_id for fact in facts}
        for worth in worths:
            if worth.account is Account.VENUE_SALES and worth.debit_minor and worth.entry_id in taps:
                self._booked[taps[worth.entry_id]] = -worth.debit_minor

    def summarise(self) -> tuple[ProductTotals, list[SignedSale]]:
        """Once all wristbands were read: the sums of products, and every receipt."""
        products, receipts = ProductTotals(), list[SignedSale]()
        for device, entry, sale in _unique_sales(self._ledger):
            bands = [one for one in sale.tenders if one.kind is PaymentMethod.WRISTBAND]
            if all(self._booked.get(one.reference) == one.amount_minor for one in bands):
                for one in bands:
                    del self._booked[one.reference]
                for line in sale.order.lines:
                    name = self._names.get((sale.order.catalogue, line.product), OPEN_AMOUNT_LABEL)
                    products.by_name[name].add(line.quantity, line.gross_minor, line.net_minor)
                    products.by_rate[line.rate].add(line.quantity, line.gross_minor, line.net_minor)
            receipts.append(SignedSale(device, entry.time_ms, sale))
        for amount in self._booked.values():
            products.by_name[OPEN_AMOUNT_LABEL].add(0, amount, None)
            products.by_rate[None].add(0, amount, None)
        return products, receipts


def _unique_sales(ledger: VenueLedger) -> Iterator[tuple[DeviceCertificate, Entry, SaleBody]]:
    """Each sale once: a log that forked may have one twice."""
    seen = set[tuple[int, bytes]]()
    for device, entry in ledger.entries_of(Lane.MONEY, Kind.SALE):
        with suppress(PeerError):
            sale = decode_sale(entry.body)
            if (device.serial, sale.nonce) not in seen:
                seen.add((device.serial, sale.nonce))
                yield device, entry, sale


def _product_names(ledger: VenueLedger) -> dict[tuple[bytes, int], str]:
    """By price list and number."""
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
    """By number, from every list that a manager published: numbers are never given again."""
    found: dict[int, str] = {}
    for certificate, entry in ledger.entries_of(Lane.CONTROL, Kind.STAFF):
        if Role.MANAGER in certificate.roles:
            with suppress(PeerError):
                found |= {one.number: one.name for one in decode_staff(entry.body).cashiers}
    return found
