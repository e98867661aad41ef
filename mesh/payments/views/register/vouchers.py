"""Voucher redemptions, according to the stored SALE entries.

A voucher pays for one order, and a full refund makes it valid again. Bars in different partitions may both accept the
same voucher. Both sales then remain valid, and :meth:`VouchersView.used_twice` reports them.
"""

from collections import defaultdict
from typing import Any, Final, NamedTuple

from msgspec import Struct, field

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.core.row_format import RowFormat
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import decode_sale
from mesh.payments.views.register.voucher_number import is_voucher_number
from mesh.replication.trust import TrustView

VOUCHER_TENDER_PREFIX: Final = bytes([0x83, PaymentMethod.VOUCHER])
"""The first CBOR bytes of a voucher tender. Searching for them avoids decoding most other sales."""


class Redemption(NamedTuple):
    """A sale that a voucher paid in full or in part."""

    time_ms: int
    log_id: bytes
    receipt: int
    amount_minor: int


class _VoucherTender(Struct):
    use: Redemption
    about: bytes
    entries: set[tuple[bytes, int, bytes]] = field(default_factory=set)
    """The (log id, seq, entry id) of each entry for this sale, which may have been signed twice."""


type _Tenders = dict[tuple[int | None, bytes], _VoucherTender]
"""A voucher's payments and refunds, by the sale's author and nonce."""
_REDEMPTION_ROW: Final = RowFormat(Redemption, ("time_ms", "log_id", "receipt", "amount_minor"))


def _encode_tenders(tenders: _Tenders) -> object:
    return [
        (*sale, _REDEMPTION_ROW.encode(tender.use), tender.about, sorted(tender.entries))
        for sale, tender in tenders.items()
    ]


def _decode_tenders(rows: Any) -> _Tenders:
    return {
        (author, nonce): _VoucherTender(_REDEMPTION_ROW.decode(use), about, set(map(tuple, entries)))
        for author, nonce, use, about, entries in rows
    }


class VouchersView:
    def __init__(self, trust: TrustView, tables: Tables | None = None) -> None:
        self._trust = trust
        self._tenders = (tables or Tables()).open("vouchers", decode=_decode_tenders, encode=_encode_tenders)

    def fold(self, run: EntryBatch) -> None:
        """Add a batch of a selling device's money log."""
        for fields, identifier in zip(run.fields, run.ids, strict=True):
            if fields[KIND] == Kind.SALE and VOUCHER_TENDER_PREFIX in fields[BODY]:
                self.add(run.log_id, fields[SEQ], identifier, fields[TIME_MS], fields[BODY])

    def add(self, log_id: bytes, seq: int, entry_id: bytes, time_ms: int, body: bytes) -> None:
        """Add a SALE entry. A malformed one is ignored."""
        try:
            sale = decode_sale(body)
        except PeerError:
            return
        author, paid = self._trust.author(log_id), defaultdict[bytes, int](int)
        for tender in sale.tenders:
            if tender.kind is PaymentMethod.VOUCHER and is_voucher_number(tender.reference.decode("ascii", "replace")):
                paid[tender.reference] += tender.amount_minor
        for number, amount_minor in paid.items():
            payment = _VoucherTender(Redemption(time_ms, log_id, sale.number, amount_minor), sale.about)
            tenders = self._tenders.edit(number, dict)
            tenders.setdefault((author, sale.nonce), payment).entries.add((log_id, seq, entry_id))

    def uses(self, number: bytes) -> list[Redemption]:
        """Return the voucher's redemptions that were not fully refunded, oldest first."""
        net_paid, sales = defaultdict[tuple[int | None, bytes], int](int), dict[tuple[int | None, bytes], Redemption]()
        for (author, nonce), tender in (self._tenders.get(number) or {}).items():
            if all(self._trust.is_cut_off(*entry) for entry in tender.entries):
                continue
            net_paid[author, tender.about or nonce] += tender.use.amount_minor
            if not tender.about:
                sales[author, nonce] = tender.use
        return sorted(use._replace(amount_minor=net_paid[sale]) for sale, use in sales.items() if net_paid[sale] > 0)

    def used_twice(self) -> dict[bytes, list[Redemption]]:
        """Return the redemptions of each voucher that paid for more than one sale."""
        numbers = sorted(number for number, tenders in self._tenders.items() if len(tenders) > 1)
        redemptions = {number: self.uses(number) for number in numbers}
        return {number: uses for number, uses in redemptions.items() if len(uses) > 1}
