"""What staff rang up, and how it is paid: what the SALE entry will say. Pure.

An order is paid by one wristband, or in parts: several wristbands, cash, a card. Its SALE entry is written with the
last part. One that takes an earlier sale back goes the same way, on what paid that sale. A venue without a price
list sells amounts that somebody typed: one line each.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace

from mesh.core.codec import Value
from mesh.entries import sale
from mesh.errors import PeerError


@dataclass(frozen=True, slots=True)
class OrderPayment:
    """A part of an order that is paid; one of less than nothing is given back."""

    kind: sale.PaymentMethod
    amount_minor: int
    reference: bytes = b""
    """Of a wristband the tap id; of a card what its terminal answered."""
    card: bytes = b""
    """The wristband, 8 bytes."""
    written_hash: bytes = b""
    """Of the record that the tap left on it, 32 bytes."""

    @property
    def tender(self) -> sale.Tender:
        return sale.Tender(self.kind, self.amount_minor, self.reference)


@dataclass(frozen=True, slots=True)
class CheckoutOrder:
    """A sale before it is paid, or one that takes another back."""

    nonce: bytes
    """16 fresh random bytes."""
    content: sale.Order
    about: bytes = b""
    """The nonce of the sale that it takes back, or a part of it."""
    summary: str = ""
    """What to serve, by the names of the products; empty for an amount that was typed."""
    payments: tuple[OrderPayment, ...] = ()
    tap_attempts: int = 0
    """Taps that were begun for it: each has an id of its own."""
    refunds_due: tuple[OrderPayment, ...] = ()
    """Of one that takes another back: what is still to be given back, by what paid that sale, in this order."""

    @property
    def total_minor(self) -> int:
        return sum(line.gross_minor for line in self.content.lines)

    @property
    def remaining_minor(self) -> int:
        """What is still to be paid; less than nothing where it is to be given back."""
        return self.total_minor - sum(part.amount_minor for part in self.payments)

    @property
    def is_settled(self) -> bool:
        """Whether all of it is paid, or given back: then it is sold."""
        return not self.remaining_minor and not self.refunds_due

    @property
    def tap_id(self) -> bytes:
        """Of the next tap that pays it. The first that takes a sale back names that sale's tap in its entry, and so
        commits to the lines without a hash."""
        return (
            self.nonce
            if self.about and not self.tap_attempts
            else sale.derive_tap_id(self.nonce, self.content, self.tap_attempts)
        )

    def with_payment(self, part: OrderPayment) -> CheckoutOrder:
        """The same, with one part more paid."""
        is_tap = part.kind is sale.PaymentMethod.WRISTBAND
        return replace(
            self,
            payments=(*self.payments, part),
            tap_attempts=self.tap_attempts + is_tap,
            refunds_due=self.refunds_due[1:],
        )

    def without_tap(self, tap_id: bytes) -> CheckoutOrder:
        """The same, once this tap was taken back."""
        return replace(self, payments=tuple(part for part in self.payments if part.reference != tap_id))

    def with_new_tap_id(self) -> CheckoutOrder:
        """The same, after a tap that was given up."""
        return replace(self, tap_attempts=self.tap_attempts + 1)

    def refund(self, nonce: bytes, lines: Sequence[sale.OrderLine] | None = None, said: str = "") -> CheckoutOrder:
        """What gives back these lines of a sale, or all of it: on what paid it, the last part first, and vouchers after
        all else: they go back whole."""
        given = tuple(map(_negate, self.content.lines if lines is None else lines))
        left, back = sum(line.gross_minor for line in given), []
        vouchers = [part for part in reversed(self.payments) if part.kind is sale.PaymentMethod.VOUCHER]
        for part in (*(one for one in reversed(self.payments) if one not in vouchers), *vouchers):
            if not left:
                break  # A few lines of a sale that was paid in parts: the last parts are enough.
            amount = max(left, -part.amount_minor) if left < 0 else min(left, -part.amount_minor)
            if amount:
                # Only a whole tap can be given back in the ledger, so only of one it is said what it wrote.
                written = part.written_hash if amount == -part.amount_minor else b""
                back.append(replace(part, amount_minor=amount, written_hash=written))
                left -= amount
        return CheckoutOrder(
            nonce, replace(self.content, lines=given), self.nonce, said or self.summary, refunds_due=tuple(back)
        )

    def sale_body(self, number: int) -> bytes:
        """The body of the SALE entry; `number` is that of the receipt."""
        return sale.SaleBody(
            number, self.nonce, self.content, tuple(part.tender for part in self.payments), self.about
        ).encode()

    def as_value(self) -> Value:
        """As an intent keeps it."""
        fields: list[Value] = [self.nonce, self.content.as_value(), self.about]
        if not (self.payments or self.tap_attempts or self.refunds_due):
            return [*fields, self.summary] if self.summary else fields
        parts: list[Value] = [list(map(_encode_payment, parts)) for parts in (self.payments, self.refunds_due)]
        return [*fields, self.summary, self.tap_attempts, *parts]


def order_for_amount(amount_minor: int, nonce: bytes, begun_ms: int, cashier: int = 0) -> CheckoutOrder:
    """An amount that staff typed, at this time since 1970."""
    return CheckoutOrder(nonce, sale.Order(b"", cashier, 0, begun_ms, (sale.open_amount_line(amount_minor),)))


def _negate(line: sale.OrderLine) -> sale.OrderLine:
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)


def _encode_payment(part: OrderPayment) -> Value:
    return list(astuple(part))


def decode_checkout_order(value: Value) -> CheckoutOrder | None:
    """What :meth:`CheckoutOrder.as_value` gave; None where it is something else."""
    match value:
        case [bytes(nonce), order, bytes(about), *more] if len(nonce) == sale.NONCE_BYTES and len(about) in {
            0,
            sale.NONCE_BYTES,
        }:
            try:
                rung = CheckoutOrder(nonce, sale.parse_order(order), about)
            except PeerError:
                return None
        case _:
            return None
    match more:
        case []:
            return rung
        case [str(said)]:
            return replace(rung, summary=said)
        case [str(said), int(tries), list(paid), list(back)]:
            parts = [[_decode_payment(part) for part in some] for some in (paid, back)]
            known = [tuple(part for part in some if part is not None) for some in parts]
            if [len(some) for some in known] != [len(paid), len(back)]:
                return None
            return replace(rung, summary=said, tap_attempts=tries, payments=known[0], refunds_due=known[1])
        case _:
            return None


def _decode_payment(value: Value) -> OrderPayment | None:
    match value:
        case [int(kind), int(amount), bytes(reference), bytes(card), bytes(written)] if (
            0 <= kind <= max(sale.PaymentMethod)
        ):
            return OrderPayment(sale.PaymentMethod(kind), amount, reference, card, written)
        case _:
            return None
