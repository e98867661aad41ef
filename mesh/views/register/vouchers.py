"""Which vouchers were used, where and when, as far as the logs that are held here say. Pure.

A voucher pays one order, once. What a later sale gave back on it whole makes it good again. Two bars that could not see
each other may both take it: then both sales stand, and :meth:`VouchersView.used_twice` names them.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import decode_sale
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView
from mesh.views.register.voucher_number import is_voucher_number

VOUCHER_TENDER_PREFIX: Final = bytes([0x83, PaymentMethod.VOUCHER])
"""How a voucher begins among the tenders of a sale: of all other entries hardly any has these bytes."""


class Redemption(NamedTuple):
    """A sale that a voucher paid, or a part of it."""

    time_ms: int
    log_id: bytes
    receipt: int
    amount_minor: int


@dataclass(slots=True)
class _VoucherTender:
    use: Redemption
    about: bytes
    places: set[tuple[bytes, int, bytes]] = field(default_factory=set)
    """Entries that say so: a device may have signed one sale twice."""


class VouchersView:
    """The fold of what vouchers paid, in any order."""

    def __init__(self, trust: TrustView) -> None:
        self._trust = trust
        self._tendered: defaultdict[bytes, dict[tuple[int | None, bytes], _VoucherTender]] = defaultdict(dict)
        """By the voucher's number, then by who signed the sale and its nonce."""

    def fold(self, run: EntryBatch) -> None:
        """Take in a run of the money log of a device that sells."""
        for fields, identifier in zip(run.fields, run.ids, strict=True):
            if fields[5] == Kind.SALE and VOUCHER_TENDER_PREFIX in fields[6]:
                self.add(run.log_id, fields[2], identifier, fields[4], fields[6])

    def add(self, log_id: bytes, seq: int, entry_id: bytes, time_ms: int, body: bytes) -> None:
        """Take in one sale; a body that is none counts for nothing."""
        try:
            sale = decode_sale(body)
        except PeerError:
            return
        author, paid = self._trust.author(log_id), defaultdict[bytes, int](int)
        for tender in sale.tenders:
            if tender.kind is PaymentMethod.VOUCHER and is_voucher_number(tender.reference.decode("ascii", "replace")):
                paid[tender.reference] += tender.amount_minor
        for number, amount_minor in paid.items():
            found = _VoucherTender(Redemption(time_ms, log_id, sale.number, amount_minor), sale.about)
            self._tendered[number].setdefault((author, sale.nonce), found).places.add((log_id, seq, entry_id))

    def uses(self, number: bytes) -> list[Redemption]:
        """The sales that this voucher paid and that were not given back on it, the first one first."""
        kept, sales = defaultdict[tuple[int | None, bytes], int](int), dict[tuple[int | None, bytes], Redemption]()
        for (author, nonce), one in self._tendered.get(number, {}).items():
            if all(self._trust.is_cut_off(*place) for place in one.places):
                continue
            kept[author, one.about or nonce] += one.use.amount_minor
            if not one.about:
                sales[author, nonce] = one.use
        return sorted(use._replace(amount_minor=kept[sale]) for sale, use in sales.items() if kept[sale] > 0)

    def used_twice(self) -> dict[bytes, list[Redemption]]:
        """Vouchers that paid more than one sale, by number."""
        found = {number: self.uses(number) for number in sorted(self._tendered)}
        return {number: uses for number, uses in found.items() if len(uses) > 1}
