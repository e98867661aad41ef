"""What staff rang up, and how it is paid: what the SALE entry will say. Pure.

An order is paid by one wristband, or in parts: several wristbands, cash, a card. Its SALE entry is written with the
last part. One that takes an earlier sale back goes the same way, on what paid that sale. A venue without a price
list sells amounts that somebody typed: one line each.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace

from mesh.core.codec import Value
from mesh.entries.sale import (
    NONCE_BYTES,
    Line,
    Order,
    SaleBody,
    Tender,
    TenderKind,
    open_line,
    read_order,
    tap_id_of,
)
from mesh.errors import PeerError


@dataclass(frozen=True, slots=True)
class Part:
    """A part of an order that is paid; one of less than nothing is given back."""

    kind: TenderKind
    amount_minor: int
    reference: bytes = b""
    """Of a wristband the tap id; of a card what its terminal answered."""
    card: bytes = b""
    """The wristband, 8 bytes."""
    written_hash: bytes = b""
    """Of the record that the tap left on it, 32 bytes."""

    @property
    def tender(self) -> Tender:
        return Tender(self.kind, self.amount_minor, self.reference)


@dataclass(frozen=True, slots=True)
class Rung:
    """A sale before it is paid, or one that takes another back."""

    nonce: bytes
    """16 fresh random bytes."""
    order: Order
    about: bytes = b""
    """The nonce of the sale that it takes back, or a part of it."""
    said: str = ""
    """What to serve, by the names of the products; empty for an amount that was typed."""
    paid: tuple[Part, ...] = ()
    tries: int = 0
    """Taps that were begun for it: each has an id of its own."""
    back: tuple[Part, ...] = ()
    """Of one that takes another back: what is still to be given back, by what paid that sale, in this order."""

    @property
    def total_minor(self) -> int:
        return sum(line.gross_minor for line in self.order.lines)

    @property
    def left_minor(self) -> int:
        """What is still to be paid; less than nothing where it is to be given back."""
        return self.total_minor - sum(part.amount_minor for part in self.paid)

    @property
    def is_settled(self) -> bool:
        """Whether all of it is paid, or given back: then it is sold."""
        return not self.left_minor and not self.back

    @property
    def tap_id(self) -> bytes:
        """Of the next tap that pays it. The first that takes a sale back names that sale's tap in its entry, and so
        commits to the lines without a hash."""
        return self.nonce if self.about and not self.tries else tap_id_of(self.nonce, self.order, self.tries)

    def with_part(self, part: Part) -> Rung:
        """The same, with one part more paid."""
        is_tap = part.kind is TenderKind.WRISTBAND
        return replace(self, paid=(*self.paid, part), tries=self.tries + is_tap, back=self.back[1:])

    def without(self, tap_id: bytes) -> Rung:
        """The same, once this tap was taken back."""
        return replace(self, paid=tuple(part for part in self.paid if part.reference != tap_id))

    def again(self) -> Rung:
        """The same, after a tap that was given up."""
        return replace(self, tries=self.tries + 1)

    def taken_back(self, nonce: bytes, lines: Sequence[Line] | None = None, said: str = "") -> Rung:
        """What gives back these lines of a sale, or all of it: on what paid it, the last part first, and vouchers after
        all else: they go back whole."""
        given = tuple(map(_reversed, self.order.lines if lines is None else lines))
        left, back = sum(line.gross_minor for line in given), []
        vouchers = [part for part in reversed(self.paid) if part.kind is TenderKind.VOUCHER]
        for part in (*(one for one in reversed(self.paid) if one not in vouchers), *vouchers):
            if not left:
                break  # A few lines of a sale that was paid in parts: the last parts are enough.
            amount = max(left, -part.amount_minor) if left < 0 else min(left, -part.amount_minor)
            if amount:
                # Only a whole tap can be given back in the ledger, so only of one it is said what it wrote.
                written = part.written_hash if amount == -part.amount_minor else b""
                back.append(replace(part, amount_minor=amount, written_hash=written))
                left -= amount
        return Rung(nonce, replace(self.order, lines=given), self.nonce, said or self.said, back=tuple(back))

    def sold(self, number: int) -> bytes:
        """The body of the SALE entry; `number` is that of the receipt."""
        return SaleBody(number, self.nonce, self.order, tuple(part.tender for part in self.paid), self.about).encode()

    def as_value(self) -> Value:
        """As an intent keeps it."""
        fields: list[Value] = [self.nonce, self.order.as_value(), self.about]
        if not (self.paid or self.tries or self.back):
            return [*fields, self.said] if self.said else fields
        parts: list[Value] = [list(map(_part_value, parts)) for parts in (self.paid, self.back)]
        return [*fields, self.said, self.tries, *parts]


def rung_up(amount_minor: int, nonce: bytes, begun_ms: int, cashier: int = 0) -> Rung:
    """An amount that staff typed, at this time since 1970."""
    return Rung(nonce, Order(b"", cashier, 0, begun_ms, (open_line(amount_minor),)))


def _reversed(line: Line) -> Line:
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)


def _part_value(part: Part) -> Value:
    return list(astuple(part))


def read_rung(value: Value) -> Rung | None:
    """What :meth:`Rung.as_value` gave; None where it is something else."""
    match value:
        case [bytes(nonce), order, bytes(about), *more] if len(nonce) == NONCE_BYTES and len(about) in {0, NONCE_BYTES}:
            try:
                rung = Rung(nonce, read_order(order), about)
            except PeerError:
                return None
        case _:
            return None
    match more:
        case []:
            return rung
        case [str(said)]:
            return replace(rung, said=said)
        case [str(said), int(tries), list(paid), list(back)]:
            parts = [[_read_part(part) for part in some] for some in (paid, back)]
            known = [tuple(part for part in some if part is not None) for some in parts]
            if [len(some) for some in known] != [len(paid), len(back)]:
                return None
            return replace(rung, said=said, tries=tries, paid=known[0], back=known[1])
        case _:
            return None


def _read_part(value: Value) -> Part | None:
    match value:
        case [int(kind), int(amount), bytes(reference), bytes(card), bytes(written)] if 0 <= kind <= max(TenderKind):
            return Part(TenderKind(kind), amount, reference, card, written)
        case _:
            return None
