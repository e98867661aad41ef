"""The money that a range of log entries records. A pure sum, shared by `status`, the reader's screen and phones.

* A tap counts with its amount.
* A sale counts once for each other way in which it was paid: cash, card, voucher, or free of charge. The part that a
  wristband paid is already counted by its tap. A refund adds to the total, because its record is needed just as much.
* A drawer record (float, deposit, withdrawal, count) has to reach the ledger too, but adds nothing to the total: a
  count repeats the cash of the sales before it.
* Aborts, sign-ins, supplements, prints, unknown kinds and malformed bodies count as entries only.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import SaleBody, decode_sale
from mesh.payments.entries.supplement import decode_supplement
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.till import TillAction, decode_till

_DRAWER_RECORDS: Final = {
    TillAction.FLOAT: "drawer_float",
    TillAction.PUT_IN: "drawer_deposit",
    TillAction.TAKE_OUT: "drawer_withdrawal",
    TillAction.CLOSE: "drawer_count",
}


class Subtotal(Struct, frozen=True):
    """The number and total amount of records of one type."""

    count: int
    amount_minor: int


class MoneyAtRisk(Struct, frozen=True):
    """The money records that would be lost with a range of one device's entries."""

    entries: int = 0
    sums: tuple[tuple[Operation, Subtotal], ...] = ()
    """Taps, by operation."""
    oldest_ms: int | None = None
    """The time of the oldest money record by the device's clock; None if there is none."""
    payments: tuple[tuple[str, Subtotal], ...] = ()
    """Sales and refunds without a wristband, by type: ``cash_sale``, ``card_refund``, ``free_sale`` and so on."""
    drawer: tuple[tuple[str, Subtotal], ...] = ()
    """Drawer records, by type."""

    @property
    def taps(self) -> int:
        return sum(subtotal.count for _, subtotal in self.sums)

    @property
    def has_money(self) -> bool:
        """True if the ledger needs any of these entries. This can be true while `amount_minor` is 0."""
        return bool(self.sums or self.payments or self.drawer)

    @property
    def amount_minor(self) -> int:
        """The total of all taps and payments."""
        return sum(subtotal.amount_minor for _, subtotal in (*self.sums, *self.payments))

    def __add__(self, other: MoneyAtRisk) -> MoneyAtRisk:
        return MoneyAtRisk(
            self.entries + other.entries,
            _totals(self.sums + other.sums),
            min((time for time in (self.oldest_ms, other.oldest_ms) if time is not None), default=None),
            _totals(self.payments + other.payments),
            _totals(self.drawer + other.drawer),
        )


def sum_money_at_risk(entries: Iterable[bytes]) -> MoneyAtRisk:
    """Sum up raw entries of money logs."""
    count, times, excess = 0, [], dict[tuple[bytes, int], int]()
    taps: list[tuple[Operation, Subtotal]] = []
    payments: list[tuple[str, Subtotal]] = []
    drawer: list[tuple[str, Subtotal]] = []
    for entry in map(decode_entry, entries):
        count += 1
        try:
            match entry.kind:
                case Kind.TAP:
                    tap = decode_tap(entry.body)
                    taps.append((tap.operation, Subtotal(1, tap.amount_minor)))
                case Kind.SALE if paid := _payments(decode_sale(entry.body)):
                    payments += paid
                case Kind.TILL if (till := decode_till(entry.body)).what in _DRAWER_RECORDS:
                    amount_minor = till.amount_minor + excess.pop((entry.log_id, entry.seq), 0)
                    drawer.append((_DRAWER_RECORDS[till.what], Subtotal(1, amount_minor)))
                case Kind.SUPPLEMENT:
                    excess[entry.log_id, entry.seq + 1] = decode_supplement(entry.body, entry.kind).excess_minor
                    continue
                case _:
                    continue
        except PeerError:
            continue
        times.append(entry.time_ms)
    return MoneyAtRisk(count, _totals(taps), min(times, default=None), _totals(payments), _totals(drawer))


def _payments(sale: SaleBody) -> list[tuple[str, Subtotal]]:
    if not sale.tenders:
        return [("free_sale", Subtotal(1, 0))]
    amounts = Counter[str]()
    for tender in sale.tenders:
        if tender.kind is not PaymentMethod.WRISTBAND:
            method = PAYMENT_METHODS[tender.kind].status_key
            amounts[f"{method}_{'refund' if tender.amount_minor < 0 else 'sale'}"] += abs(tender.amount_minor)
    return [(name, Subtotal(1, amount)) for name, amount in amounts.items()]


def _totals[Key: (Operation, str)](parts: Iterable[tuple[Key, Subtotal]]) -> tuple[tuple[Key, Subtotal], ...]:
    counts: Counter[Key] = Counter()
    amounts: Counter[Key] = Counter()
    for key, part in parts:
        counts[key] += part.count
        amounts[key] += part.amount_minor
    return tuple((key, Subtotal(counts[key], amounts[key])) for key in sorted(counts))
