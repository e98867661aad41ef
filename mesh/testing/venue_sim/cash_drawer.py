"""What staff of one bar has in their hands: the drawer, the cash on the counter, and what was handed out.

It follows from what guests gave and what screens said, and from no log. Both simulators hold each register's log
against it (:func:`disagreements`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.entries.sale import SaleBody, TenderKind, decode_sale
from mesh.entries.tap_body import decode_abort, decode_tap
from mesh.views.register.day import PUTS_IN, Day, add
from reader.orders.order import Part, Rung
from reader.orders.saved_order import OpenOrder
from reader.tap.events import Amber, Green, Notice, Screen, Settled


@dataclass(slots=True)
class Till:
    """Amounts in the minor unit."""

    cash_minor: int = 0
    """What the drawer has more than when the doors opened."""
    on_counter_minor: int = 0
    """Cash that a guest put down, and that no screen has named."""
    cash_of: dict[bytes, int] = field(default_factory=dict)
    """By order: what of the drawer's cash is from it."""
    served: dict[bytes, int] = field(default_factory=dict)
    """By order: what it came to, once a screen said that it was paid, or given back."""
    lit: set[bytes] = field(default_factory=set)
    """Taps that a screen called paid."""
    handed_back: set[bytes] = field(default_factory=set)
    """Orders that were cancelled after a part was paid."""

    def sees(self, screen: Screen) -> int:
        """Staff does with cash what the screen says; returns what they give back to cards on the terminal."""
        match screen:
            case Settled(rung=rung):
                self._counts(rung)
            case Green(intent=intent):
                self._is_lit(intent.tap_id, intent.operation, intent.amount_minor)
                if intent.rung_after is not None:
                    self._counts(intent.rung_after)
            case Amber(notice=Notice.PAID_BEFORE_RESTART, tap_id=tap_id, operation=Operation() as operation):
                self._is_lit(tap_id, operation, screen.amount_minor)
            case Amber(notice=Notice.CANCELLED | Notice.PART_CREDITED, rung=Rung() as rung):
                return self._hands_back(rung)
            case Amber(rung=Rung() as rung) if rung.nonce not in self.handed_back:
                self._counts(rung)
            case _:
                pass
        return 0

    def _is_lit(self, tap_id: bytes, operation: Operation, amount_minor: int) -> None:
        if tap_id not in self.lit:
            self.lit.add(tap_id)
            self.cash_minor += amount_minor * ((operation in PUTS_IN) - (operation is Operation.PAYOUT))

    def _counts(self, rung: Rung) -> None:
        """What a screen calls paid in cash lies on the counter, and goes into the drawer; what it calls given back goes
        to the guest."""
        moves = _of(rung.paid, TenderKind.CASH) - self.cash_of.get(rung.nonce, 0)
        if moves > 0:
            moves = min(moves, self.on_counter_minor)
            self.on_counter_minor -= moves
        if moves:
            self.cash_of[rung.nonce] = self.cash_of.get(rung.nonce, 0) + moves
            self.cash_minor += moves
        if rung.is_settled:
            self.served[rung.nonce] = rung.total_minor

    def _hands_back(self, rung: Rung) -> int:
        """Once, also where the screen says so again after a power cut."""
        if rung.nonce in self.handed_back:
            return 0
        self.handed_back.add(rung.nonce)
        self.cash_minor -= self.cash_of.pop(rung.nonce, 0)
        return _of(rung.paid, TenderKind.CARD)


def disagreements(till: Till, cards_minor: int, entries: Sequence[Entry], half: OpenOrder | None) -> Iterator[str]:
    """What is wrong with a register's own money entries, oldest first, in words that follow its name.

    `cards_minor` is what its card terminal took and the register could hear of; `half` is the order that it has open.
    """
    sales = [decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE]
    parts = () if half is None or half.rung.is_settled or half.is_given_up else half.rung.paid
    if [sale.number for sale in sales] != list(range(1, len(sales) + 1)):
        yield f"numbers its receipts {[sale.number for sale in sales]}"
    for sale in sales:
        lines, tenders = sum(one.gross_minor for one in sale.order.lines), _paid(sale)
        if lines != tenders:
            yield f"has receipt {sale.number} with lines of {lines} and tenders of {tenders}"
    day = Day()
    for entry in entries:
        add(day, entry)
    expected = day.expected_minor + _of(parts, TenderKind.CASH)
    if till.cash_minor != expected:
        yield f"reckons {expected} in its drawer, and {till.cash_minor} is there"
    cards = day.tenders[TenderKind.CARD]
    charged = cards.in_minor - cards.back_minor + _of(parts, TenderKind.CARD)
    if cards_minor != charged:
        yield f"says that cards paid {charged}, and they paid {cards_minor}"
    yield from _served(till, sales)
    yield from _taken(entries, sales, parts)


def _of(parts: Sequence[Part], kind: TenderKind) -> int:
    return sum(part.amount_minor for part in parts if part.kind is kind)


def _paid(sale: SaleBody) -> int:
    return sum(one.amount_minor for one in sale.tenders)


def _served(till: Till, sales: Sequence[SaleBody]) -> Iterator[str]:
    """Each order that a screen called paid has one SALE entry, and there is none besides."""
    sold = {sale.nonce: _paid(sale) for sale in sales}
    if len(sold) != len(sales):
        yield "sold one order twice"
    lit = {sale.nonce: _paid(sale) for sale in sales if any(one.reference in till.lit for one in sale.tenders)}
    served = lit | till.served
    for nonce in sorted(sold.keys() | served.keys()):
        if sold.get(nonce) != served.get(nonce):
            yield f"served an order for {served.get(nonce)}, and its log has {sold.get(nonce)}"


def _taken(entries: Sequence[Entry], sales: Sequence[SaleBody], parts: Sequence[Part]) -> Iterator[str]:
    """What a wristband paid was sold, waits to be sold, or was given back: to the wristband, or in the ledger."""
    taps = [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]
    ended = {tender.reference for sale in sales for tender in sale.tenders} | {part.reference for part in parts}
    ended |= {decode_abort(entry.body).tap_id for entry in entries if entry.kind == Kind.ABORT}
    ended |= {tap.about for tap in taps if tap.operation is Operation.VOID}
    for tap in taps:
        if tap.operation is Operation.SALE and tap.tap_id not in ended:
            yield f"took {tap.amount_minor} from a wristband, sold nothing for it, and did not give it back"
