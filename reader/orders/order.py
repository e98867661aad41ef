"""An order at the checkout, with the payments made so far.

An order may be split across several payments, and its SALE entry is written with the last one. A refund is an order
with negated lines. Without a price list, an order is a single line with the typed amount. So is a top-up by bank card.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from mesh.core.codec import Value
from mesh.core.kinds import Operation
from mesh.errors import PeerError
from mesh.messages import _, join
from mesh.payments.entries import sale
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES, LineKind, Order, SaleBody, Tender
from mesh.payments.entries.supplement import Supplement
from mesh.payments.formats.cash_rounding import NO_ROUNDING, round_cash
from mesh.payments.formats.tap_labels import with_goods
from mesh.values import replace
from reader.orders.operations import TOP_UPS


@dataclass(frozen=True, slots=True)
class OrderPayment:
    """A payment towards an order; negative for a refund."""

    kind: PaymentMethod
    amount_minor: int
    reference: bytes = b""
    """The tap id, the card terminal's reference or the voucher number."""
    card: bytes = b""
    """Taps only: the 8-byte wristband id."""
    written_hash: bytes = b""
    """Taps only: the 32-byte hash of the written record."""
    rounding_minor: int = 0
    """Cash only: the amount that the drawer gained by rounding."""

    @property
    def rounded_minor(self) -> int:
        """The amount that changed hands."""
        return self.amount_minor + self.rounding_minor

    @property
    def is_only_in_account(self) -> bool:
        """True for a refund that was made in the ledger, and so wrote nothing to its wristband."""
        return bool(self.card) and self.amount_minor < 0 and not self.written_hash

    @property
    def tender(self) -> Tender:
        return Tender(self.kind, self.amount_minor, self.reference)


@dataclass(frozen=True, slots=True)
class CheckoutOrder:
    """A sale or refund in progress."""

    nonce: bytes
    """16 random bytes that identify the order."""
    content: Order
    about: bytes = b""
    """Refunds only: the nonce of the original sale."""
    summary: str = ""
    """The items to serve, such as "2 Beer, 1 Fries". Empty for a typed amount."""
    payments: tuple[OrderPayment, ...] = ()
    tap_attempts: int = 0
    """Number of tap ids used so far."""
    refunds_due: tuple[OrderPayment, ...] = ()
    """Refunds only: the amounts still to move, in order, with their methods. Staff choose the method for any rest."""
    cash_increment: int = NO_ROUNDING
    """The venue's cash rounding when the order was entered, in minor units."""
    top_up: Operation | None = None
    """Set if a bank card pays this top-up or issue. Such an order is never settled: it ends with its tap."""
    supervisor: int = 0
    """The supervisor who approved what the order gives away; 0 if none had to."""
    rest_card: bytes = b""
    """Refunds only: the id of an absent wristband whose part has been left to any method."""

    @property
    def total_minor(self) -> int:
        return sum(line.gross_minor for line in self.content.lines)

    @property
    def goods_minor(self) -> int:
        """The total without deposits and tips."""
        return sum(line.gross_minor for line in self.content.lines if line.kind is LineKind.GOODS)

    @property
    def items_to_serve(self) -> str:
        """The summary without returned deposits."""
        items, returned = _split_summary(self.summary, self.content)
        return items if returned and summarise([items], returned) == self.summary else self.summary

    @property
    def rounding_minor(self) -> int:
        return sum(payment.rounding_minor for payment in self.payments)

    @property
    def remaining_minor(self) -> int:
        """The unpaid amount; negative if money is owed to the guest."""
        return self.total_minor - sum(payment.amount_minor for payment in self.payments)

    @property
    def is_settled(self) -> bool:
        return not self.remaining_minor and not self.refunds_due and self.top_up is None

    @property
    def is_card_refund(self) -> bool:
        """True for the refund to a bank card that follows the void of a top-up."""
        return self.top_up is not None and bool(self.refunds_due)

    @property
    def due_minor(self) -> int:
        """The most that the next payment or refund can settle."""
        return self.refunds_due[0].amount_minor if self.refunds_due else self.remaining_minor

    @property
    def cash_due_minor(self) -> int:
        """The amount due in cash. All of an order's cash is rounded as one sum."""
        cash = [payment for payment in self.payments if payment.kind is PaymentMethod.CASH]
        exact_minor = self.due_minor + sum(payment.amount_minor for payment in cash)
        return round_cash(exact_minor, self.cash_increment) - sum(payment.rounded_minor for payment in cash)

    @property
    def required_method(self) -> PaymentMethod | None:
        """The method to which the next part of a refund must return. None if staff may choose."""
        return self.refunds_due[0].kind if self.refunds_due and self.due_minor < 0 else None

    @property
    def supplement(self) -> Supplement | None:
        """The supplement of the SALE entry, or None if it needs none."""
        if not self.about and not self.rounding_minor:
            return None
        return Supplement(self.content.cashier, rounding_minor=self.rounding_minor)

    @property
    def tap_id(self) -> bytes:
        """The id of the next tap: a hash that commits to the order's lines, and may state its goods."""
        if self.about and not self.tap_attempts:
            tap_id = self.nonce  # A refund's first tap names the original tap, which already commits to them.
        else:
            tap_id = sale.derive_tap_id(self.nonce, self.content, self.tap_attempts)
        direction = -1 if self.about and self.total_minor < 0 else 1
        if direction * self.total_minor <= direction * self.goods_minor:
            return tap_id
        # A crew allowance pays no deposit or tip. Cash and cards are taken to pay those first.
        for_goods = (paid for paid in self.payments if paid.kind not in {PaymentMethod.CASH, PaymentMethod.CARD})
        return with_goods(tap_id, direction * (self.goods_minor - sum(paid.amount_minor for paid in for_goods)))

    def with_payment(self, payment: OrderPayment) -> CheckoutOrder:
        payments, attempts = (*self.payments, payment), self.tap_attempts + (payment.kind is PaymentMethod.WRISTBAND)
        return replace(self, payments=payments, tap_attempts=attempts, refunds_due=self.refunds_due[1:])

    def without_tap(self, tap_id: bytes) -> CheckoutOrder:
        return replace(self, payments=tuple(payment for payment in self.payments if payment.reference != tap_id))

    def with_new_tap_id(self) -> CheckoutOrder:
        return replace(self, tap_attempts=self.tap_attempts + 1)

    def sale_body(self, number: int) -> bytes:
        """Encode the SALE entry's body with this receipt number."""
        return SaleBody(
            number, self.nonce, self.content, tuple(payment.tender for payment in self.payments), self.about
        ).encode()

    def as_value(self) -> Value:
        """Return the CBOR value that is stored in intents and saved orders."""
        fields: list[Value] = [self.nonce, self.content.as_value(), self.about]
        has_options = self.cash_increment != NO_ROUNDING or self.top_up is not None or self.supervisor or self.rest_card
        if not (self.payments or self.tap_attempts or self.refunds_due or has_options):
            return [*fields, str(self.summary)] if self.summary else fields
        payments: list[Value] = [list(map(_encode_payment, payments)) for payments in (self.payments, self.refunds_due)]
        options: list[Value] = [self.cash_increment, self.top_up] if has_options else []
        options += [self.supervisor] if self.supervisor else []
        options += [self.rest_card] if self.rest_card else []
        return [*fields, str(self.summary), self.tap_attempts, *payments, *options]


def order_for_amount(amount_minor: int, nonce: bytes, begun_ms: int, cashier: int = 0) -> CheckoutOrder:
    """Build a one-line order for a typed amount. `begun_ms` is Unix time."""
    return CheckoutOrder(nonce, Order(b"", cashier, 0, begun_ms, (sale.open_amount_line(amount_minor),)))


def _encode_payment(payment: OrderPayment) -> Value:
    fields: list[Value] = [payment.kind, payment.amount_minor, payment.reference, payment.card, payment.written_hash]
    return [*fields, payment.rounding_minor] if payment.rounding_minor else fields


def summarise(items: Iterable[str], returned: Iterable[tuple[int, str]]) -> str:
    """Build an order's summary from its item texts and the quantity and name of each returned deposit."""
    template = _("{quantity} {name} back")
    return join(", ", [*items, *(template.format(quantity=quantity, name=name) for quantity, name in returned)])


def _decode_summary(stored: str, content: Order) -> str:
    """Make a stored summary translatable again."""
    items, returned = _split_summary(stored, content)
    summary = summarise([items], returned)
    return summary if summary == stored else stored


def _split_summary(summary: str, content: Order) -> tuple[str, list[tuple[int, str]]]:
    """Invert :func:`summarise`, whose result ends with ", QUANTITY NAME back" for each returned deposit."""
    rest, returned = f", {summary}", list[tuple[int, str]]()
    for quantity in (abs(line.quantity) for line in reversed(content.lines) if line.kind is LineKind.CUP_BACK):
        rest, _separator, name = rest.rpartition(f", {quantity} ")
        returned.insert(0, (quantity, name.removesuffix(" back")))
    return rest.removeprefix(", "), returned


def decode_checkout_order(value: Value) -> CheckoutOrder | None:
    """Invert :meth:`CheckoutOrder.as_value`. Return None if the value is malformed."""
    match value:
        case [bytes(nonce), body, bytes(about), *rest] if len(nonce) == NONCE_BYTES and len(about) in {0, NONCE_BYTES}:
            try:
                content = sale.parse_order(body)
            except PeerError:
                return None
        case _:
            return None
    match rest:
        case []:
            return CheckoutOrder(nonce, content, about)
        case [str(summary)]:
            return CheckoutOrder(nonce, content, about, _decode_summary(summary, content))
        case [str(summary), int(attempts), list(paid), list(due), *options]:
            payments, refunds = (tuple(filter(None, map(_decode_payment, values))) for values in (paid, due))
            if (len(payments), len(refunds)) != (len(paid), len(due)):
                return None
            order = CheckoutOrder(nonce, content, about, _decode_summary(summary, content), payments, attempts, refunds)
            return _with_options(order, options)
        case _:
            return None


def _with_options(order: CheckoutOrder, options: list[Value]) -> CheckoutOrder | None:
    match options:
        case []:
            return order
        case [*others, bytes(rest_card)] if others and rest_card:
            return _with_options(replace(order, rest_card=rest_card), others)
        case [int(increment), None] if increment > 0:
            return replace(order, cash_increment=increment)
        case [int(increment), None, int(supervisor)] if increment > 0 and supervisor > 0:
            return replace(order, cash_increment=increment, supervisor=supervisor)
        case [int(increment), int(top_up)] if increment > 0 and top_up in TOP_UPS:
            return replace(order, cash_increment=increment, top_up=Operation(top_up))
        case _:
            return None


def _decode_payment(value: Value) -> OrderPayment | None:
    match value:
        case [int(kind), int(amount), bytes(reference), bytes(card), bytes(written)] if 0 <= kind <= max(PaymentMethod):
            return OrderPayment(
                kind=PaymentMethod(kind), amount_minor=amount, reference=reference, card=card, written_hash=written
            )
        case [*fields, int(rounding)] if (payment := _decode_payment(fields)) is not None:
            return replace(payment, rounding_minor=rounding)
        case _:
            return None
