"""An order, and what is made durable about it before the first byte goes to a card."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Operation
from mesh.entries.packed_record import MAC_RECORD_BYTES
from mesh.entries.sale import PaymentMethod
from mesh.entries.tap_body import ABOUT_BYTES, TAP_ID_BYTES, AbortBody, TapBody
from mesh.entries.transaction import CREDITS
from mesh.entries.wristband_record import RECORD_BYTES, SIGNED_RECORD_BYTES, WristbandRecord, record_hash
from mesh.errors import StorageError
from mesh.limits import AMOUNT_MINOR_MAX, INTENT_BYTES_MAX
from reader.orders.order import CheckoutOrder, OrderPayment, decode_checkout_order, order_for_amount
from reader.orders.pricing import PricedOrder
from reader.orders.saved_order import SavedOrder

INTENT_VERSION: Final = 1
_UNREADABLE: Final = "an unfinished tap in this device's store cannot be read: stop selling on it"


class BadIntent(StorageError):
    """A stored intent does not read back as one: the store is damaged, and the process must not go on."""


@dataclass(frozen=True, slots=True)
class Basket:
    """An order that waits for a wristband. The tap id is minted with it, once, and lives as long as it does."""

    operation: Operation
    amount_minor: int
    """Of a payout 0: what the wristband holds. Of a reissue: the whole account that it moves."""
    tap_id: bytes
    about: bytes = b""
    """As in the TAP body: the sale that a void takes back, the record that a reissue consumes."""
    card: bytes = b""
    """The only wristband that will do; empty: any."""
    note: str = ""
    """What staff should know of this order beside its amount; of a reissue: whose money it is."""
    order: CheckoutOrder | None = None
    """The lines that are sold, or taken back."""
    refund_method: PaymentMethod | None = None
    """What alone will do, where money goes back on what paid a sale and that was no wristband."""

    def is_same_order(self, intent: Intent) -> bool:
        """Whether somebody who looks at the counter would call it the same order."""
        if self.operation is not intent.operation or self.about != intent.about:
            return False
        if self.order is not None and intent.order is not None:
            if self.order.content.lines != intent.order.content.lines:
                return False
            if (self.order.payments or intent.order.payments) and self.order.nonce != intent.order.nonce:
                return False
        return self.amount_minor == intent.amount_minor or self.operation in {Operation.PAYOUT, Operation.REISSUE}


@dataclass(frozen=True, slots=True)
class IntentDraft:
    """What the tap wants to write; the device seals `record`, then keeps the whole as an :class:`Intent`."""

    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    witness: bytes
    """The sealed record as read, empty where the card was blank."""
    record: WristbandRecord
    slot: int
    document: bytes
    """Digest of the venue document whose limits were applied, 32 bytes."""
    about: bytes = b""
    order: CheckoutOrder | None = None

    def to_intent(self, written: bytes) -> Intent:
        """The intent, once `record` has been sealed."""
        assert written[:RECORD_BYTES] == self.record.encode(), "the seal belongs to another record"
        return Intent(
            self.tap_id,
            self.card,
            self.operation,
            self.amount_minor,
            self.witness,
            written,
            self.slot,
            self.document,
            self.about,
            self.order,
        )


@dataclass(frozen=True, slots=True)
class Intent:
    """A tap that may have reached a card: fsynced before the write, dropped after the green light or the abort."""

    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    witness: bytes
    written: bytes
    """The sealed record that goes to the card, byte for byte the same at every attempt."""
    slot: int
    document: bytes
    about: bytes = b""
    order: CheckoutOrder | None = None

    def encode(self) -> bytes:
        """Deterministic CBOR, for the device's own store."""
        fields: list[Value] = [
            INTENT_VERSION,
            self.tap_id,
            self.card,
            int(self.operation),
            self.amount_minor,
            self.witness,
            self.written,
            self.slot,
            self.document,
        ]
        if self.order is not None:
            return encode([*fields, self.about, self.order.as_value()])
        return encode([*fields, self.about] if self.about else fields)

    @property
    def payment(self) -> OrderPayment:
        """What the tap pays of its order, or gives back."""
        amount = -self.amount_minor if self.operation in CREDITS else self.amount_minor
        return OrderPayment(PaymentMethod.WRISTBAND, amount, self.tap_id, self.card, record_hash(self.written))

    @property
    def order_after(self) -> CheckoutOrder | None:
        """What was rung up, with this tap in it."""
        return None if self.order is None else self.order.with_payment(self.payment)

    @property
    def is_partial_payment(self) -> bool:
        """Whether something is still to be paid, or given back, after this tap."""
        after = self.order_after
        return after is not None and not after.is_settled

    def tap_body(self) -> bytes:
        """The body of the TAP entry that commits this intent."""
        return TapBody(
            self.tap_id, self.operation, self.amount_minor, self.witness, self.written, self.document, self.about
        ).encode()

    def abort_body(self) -> bytes:
        """The body of the ABORT entry that gives this intent up."""
        return AbortBody(self.tap_id, record_hash(self.written)).encode()


@dataclass(frozen=True, slots=True)
class OpenIntent:
    """A stored intent whose end nobody has seen yet."""

    intent: Intent
    committed: bool
    """Its TAP entry is in this device's own logs; only the green light was never acknowledged."""
    sequence: int = 0
    """Rises with each intent that is stored, and survives a restart."""

    def encode(self) -> bytes:
        """As the device's own store has it under the tap id."""
        return encode([self.sequence, self.committed, self.intent.encode()])


@dataclass(frozen=True, slots=True)
class SalesState:
    """What earlier runs of this device left behind for the next one."""

    receipt: int = 0
    """The number of the last receipt; 0 before the first."""
    last_sale: CheckoutOrder | None = None
    """The last sale, with what paid it, unless it was taken back."""
    partial: SavedOrder | None = None
    """An order of which a part is paid."""


NO_SALES: Final = SalesState()


def decode_open_intents(stored: Iterable[bytes]) -> list[OpenIntent]:
    """What :meth:`OpenIntent.encode` wrote, oldest first, or raise :class:`BadIntent` or a codec error."""
    return sorted(map(_decode_open_intent, stored), key=lambda one: one.sequence)


def _decode_open_intent(data: bytes) -> OpenIntent:
    match decode_array(data, bytes_max=INTENT_BYTES_MAX + 32):
        case [int(order), bool(committed), bytes(intent)]:
            return OpenIntent(decode_intent(intent), committed, order)
        case _:
            raise BadIntent(_UNREADABLE)


def decode_intent(data: bytes) -> Intent:
    """Parse what :meth:`Intent.encode` wrote, or raise :class:`BadIntent` or a codec error."""
    match decode_array(data, bytes_max=INTENT_BYTES_MAX):
        case [
            int(version),
            bytes(tap_id),
            bytes(card),
            int(operation),
            int(amount),
            bytes(witness),
            bytes(written),
            int(slot),
            bytes(document),
            *more,
        ] if version == INTENT_VERSION:
            about, rung = _decode_optional_fields(
                Operation(operation) if 0 <= operation <= max(Operation) else None, more
            )
        case _:
            raise BadIntent(_UNREADABLE)
    sizes = (len(tap_id), len(card), len(document))
    is_sealed = len(written) in {SIGNED_RECORD_BYTES, MAC_RECORD_BYTES} and len(witness) in {0, len(written)}
    if sizes != (TAP_ID_BYTES, 8, 32) or not is_sealed:
        raise BadIntent("an unfinished tap in this device's store has fields of the wrong size")
    if not 0 <= operation <= max(Operation) or not 0 <= amount <= AMOUNT_MINOR_MAX or slot not in {0, 1}:
        raise BadIntent("an unfinished tap in this device's store has fields out of range")
    return Intent(tap_id, card, Operation(operation), amount, witness, written, slot, document, about, rung)


def _decode_optional_fields(operation: Operation | None, more: Sequence[Value]) -> tuple[bytes, CheckoutOrder | None]:
    match more:
        case [] if operation not in ABOUT_BYTES:
            return b"", None
        case [bytes(about)] if operation is not None and len(about) == ABOUT_BYTES.get(operation):
            return about, None
        case [bytes(about), rung] if (
            operation is not None
            and len(about) == ABOUT_BYTES.get(operation, 0)
            and (read := decode_checkout_order(rung)) is not None
        ):
            return about, read
        case _:
            raise BadIntent("an unfinished tap in this device's store does not say what it is about")


def new_basket(
    operation: Operation,
    amount_minor: int,
    nonce: bytes,
    begun_ms: int,
    *,
    about: bytes = b"",
    card: bytes = b"",
    products: PricedOrder | None = None,
    cashier: int = 0,
) -> Basket:
    """What staff rang up, for whoever pays it; `nonce` are 16 fresh random bytes."""
    if products is not None:
        return next_basket(CheckoutOrder(nonce, products.to_order(begun_ms, cashier), summary=products.summary))
    if operation is not Operation.SALE:
        return Basket(operation, amount_minor, nonce, about, card)
    rung = order_for_amount(amount_minor, nonce, begun_ms, cashier)
    return Basket(operation, amount_minor, rung.tap_id, about, card, order=rung)


def next_basket(rung: CheckoutOrder, amount_minor: int | None = None) -> Basket:
    """What of an order waits to be paid; `amount_minor` where one wristband is to pay only so much of it.

    What is given back onto a wristband is given back whole: one that is gone could have a part that nobody knows of.
    """
    if rung.refunds_due:
        due = rung.refunds_due[0]
        if due.kind is not PaymentMethod.WRISTBAND:
            operation = Operation.SALE if due.amount_minor > 0 else Operation.REFUND
            return Basket(operation, abs(due.amount_minor), rung.tap_id, order=rung, refund_method=due.kind)
        if due.amount_minor > 0:
            return Basket(Operation.SALE, due.amount_minor, rung.tap_id, card=due.card, order=rung)
        return Basket(Operation.VOID, -due.amount_minor, rung.tap_id, due.reference, due.card, order=rung)
    left = abs(rung.remaining_minor)
    operation = Operation.SALE if rung.remaining_minor >= 0 else Operation.REFUND
    if amount_minor is not None and operation is Operation.SALE:
        left = min(left, amount_minor)
    return Basket(operation, left, rung.tap_id, order=rung)
