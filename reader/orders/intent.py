"""The stages of one tap: a basket waits for a wristband, and an intent is its write-ahead record on disk."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Operation, Role
from mesh.errors import StorageError
from mesh.limits import AMOUNT_MINOR_MAX, INTENT_BYTES_MAX
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.adjustment import Adjustment, CreditReason, decode_adjustment
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.override import Override
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import Supplement, decode_supplement
from mesh.payments.entries.tap_body import ABOUT_BYTES, TAP_ID_BYTES, AbortBody, TapBody
from mesh.payments.entries.ticket import CreditPart, TicketLoad
from mesh.payments.entries.transaction import CREDITS, HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import (
    RECORD_BYTES,
    SIGNED_RECORD_BYTES,
    WristbandRecord,
    decode_record,
    record_hash,
)
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.cash_rounding import NO_ROUNDING, round_cash
from mesh.payments.formats.tap_labels import ALLOWANCE
from mesh.payments.views.giveaways.deposits import net_deposits_minor
from mesh.values import replace
from reader.orders.operations import (
    BALANCE_SYNC,
    CASH_DIRECTIONS,
    CREDIT,
    CREW_ALLOWANCE,
    TICKET_CREDIT,
    TOP_UP_VOID,
    WITHOUT_RECEIPT,
    OperationInfo,
    operation_info,
    signed_operation,
)
from reader.orders.order import CheckoutOrder, OrderPayment, decode_checkout_order
from reader.orders.recorded_top_up import RecordedTopUp
from reader.orders.saved_order import SavedOrder

INTENT_VERSION: Final = 1
_UNREADABLE: Final = "an unfinished tap in this device's store cannot be read: stop using this device"


@dataclass(frozen=True, slots=True)
class Basket:
    """An amount that waits for a wristband. Its tap id is assigned once and never used for another basket."""

    operation: Operation
    amount_minor: int
    """0 for a payout, which takes the whole balance. For a reissue, the balance of the account to move."""
    tap_id: bytes
    about: bytes = b""
    """As in the TAP body: the tap id that a void reverses, or the record that a reissue consumes."""
    card: bytes = b""
    """The id of the only acceptable wristband, or empty for any."""
    note: str = ""
    """Extra text for staff, such as whose account a reissue moves."""
    order: CheckoutOrder | None = None
    """The sale, refund or top-up by bank card that this tap belongs to. None for other operations."""
    refund_method: PaymentMethod | None = None
    """Set if the amount is a refund that is due to a method other than a wristband."""
    cashier: int = 0
    cash_increment: int = NO_ROUNDING
    """The venue's cash rounding, in minor units. Like `cashier`, it is read from `order` if there is one."""
    corrects: RecordedTopUp | None = None
    """The top-up that this payout lowers or this top-up raises."""
    reason: CreditReason = CreditReason.UNSTATED
    is_overridden: bool = False
    """True if a manager's PIN was entered with the order."""
    lacks_proof: bool = False
    """True for a replacement for which only that PIN vouches that the guest is the owner."""
    supervisor: int = 0
    credit: CreditPart | None = None
    """The ticket's credit that this top-up loads, or that this void frees."""
    asks_method: bool = False
    """True for a top-up that accepts no tap until staff have chosen cash or card."""
    served: frozenset[bytes] | None = None
    """For a queue of crew allowances, the wristbands that have had theirs."""
    resumes_top_up: bool = False
    """True if staff have entered the top-up that this till left unfinished on the presented wristband."""

    @property
    def corrected_minor(self) -> int:
        """The amount of `corrects` after this tap."""
        assert self.corrects is not None
        return self.corrects.amount_minor + CASH_DIRECTIONS[self.operation] * self.amount_minor

    @property
    def adjustment(self) -> Adjustment | None:
        if self.corrects is not None:
            return Adjustment(self.corrects.tap_id, self.corrected_minor)
        return Adjustment(reason=self.reason) if self.reason else None

    @property
    def info(self) -> OperationInfo:
        return _info(self)

    @property
    def rounding_minor(self) -> int:
        """The cash that the drawer gains by rounding a top-up, issue or payout that has no `order`."""
        if self.corrects is not None:
            return self.corrects.rounding_for(self.corrected_minor, self.cash_increment)
        cash_minor = 0 if self.credit else CASH_DIRECTIONS.get(self.operation, 0) * self.amount_minor
        return round_cash(cash_minor, self.cash_increment) - cash_minor

    @property
    def is_refund(self) -> bool:
        """True if this is part of the refund of a sale."""
        return self.order is not None and bool(self.order.about)

    @property
    def is_paid_by_card(self) -> bool:
        """True for a top-up or issue for which a bank card has been charged."""
        return self.order is not None and self.order.top_up is not None and bool(self.order.payments)

    @property
    def cash_minor(self) -> int | None:
        """The unsigned amount in cash. None unless cash can settle this basket and rounding changes the amount."""
        order = self.order
        if order is None:
            exact = CASH_DIRECTIONS.get(self.operation, 0) * self.amount_minor
            rounded = exact + self.rounding_minor
        elif order.top_up is None and order.required_method in {None, PaymentMethod.CASH}:
            exact, rounded = order.due_minor, order.cash_due_minor
        else:
            return None
        return None if rounded == exact else abs(rounded)

    def with_cash_increment(self, increment_minor: int) -> Basket:
        if self.order is None:
            return replace(self, cash_increment=increment_minor)
        return replace(self, order=replace(self.order, cash_increment=increment_minor))

    def is_same_order(self, intent: Intent) -> bool:
        """Return True if this basket looks like the intent's order entered again."""
        if self.operation is not intent.operation or self.about != intent.about or self.credit != intent.credit:
            return False
        if (self.corrects is not None or intent.info is TOP_UP_VOID) and self.adjustment != intent.adjustment:
            return False
        if (self.info is CREW_ALLOWANCE) != (intent.info is CREW_ALLOWANCE):
            return False
        if self.is_paid_by_card and intent.order is None:
            return False
        if self.order is not None and intent.order is not None:
            if self.order.content.lines != intent.order.content.lines:
                return False
            if (self.order.payments or intent.order.payments) and self.order.nonce != intent.order.nonce:
                return False
        return self.amount_minor == intent.amount_minor or self.operation in {Operation.PAYOUT, Operation.REISSUE}


@dataclass(frozen=True, slots=True)
class IntentDraft:
    """An :class:`Intent` whose `record` is not signed yet."""

    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    witness: bytes
    """The signed record that was read; empty for a blank wristband."""
    record: WristbandRecord
    slot: int
    document: bytes
    """The 32-byte digest of the venue configuration whose limits were applied."""
    about: bytes = b""
    order: CheckoutOrder | None = None
    supplement: Supplement | None = None
    adjustment: Adjustment | None = None
    override: Override | None = None
    """The OVERRIDE entry to commit with the intent."""

    def to_intent(self, written: bytes) -> Intent:
        """Complete the draft with `written`, its record plus signature or MAC."""
        assert written[:RECORD_BYTES] == self.record.encode(), "the signature belongs to another record"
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
            self.supplement,
            self.adjustment,
        )


@dataclass(frozen=True, slots=True)
class Intent:
    """A tap that may have reached a wristband. Stored before the write; dropped after the green light or the abort."""

    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    witness: bytes
    written: bytes
    """The signed record to write, identical at every attempt. Empty if the intent :attr:`is_owed`."""
    slot: int
    document: bytes
    about: bytes = b""
    order: CheckoutOrder | None = None
    supplement: Supplement | None = None
    """The SUPPLEMENT entry to commit directly before the TAP entry."""
    adjustment: Adjustment | None = None
    """The ADJUSTMENT entry to commit directly before that supplement."""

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
        order = None if self.order is None else self.order.as_value()
        if self.supplement is not None:
            adjustment = [] if self.adjustment is None else [self.adjustment.encode()]
            return encode([*fields, self.about, order, self.supplement.encode(), *adjustment])
        if order is not None:
            return encode([*fields, self.about, order])
        return encode([*fields, self.about] if self.about else fields)

    @property
    def is_owed(self) -> bool:
        """True for the rest of a refund whose guest has left (:mod:`reader.tap.cancellation`). Nothing was written."""
        return not self.written

    @property
    def is_refund(self) -> bool:
        return self.order is not None and bool(self.order.about)

    @property
    def is_paid_by_card(self) -> bool:
        return self.order is not None and self.order.top_up is not None

    @property
    def credit(self) -> CreditPart | None:
        return None if self.supplement is None else self.supplement.credit_part

    @property
    def info(self) -> OperationInfo:
        return _info(self)

    @property
    def cash_minor(self) -> int | None:
        """The unsigned amount in cash of a top-up, issue or payout. None unless rounding changes it."""
        if self.supplement is None or not self.supplement.rounding_minor:
            return None
        return self.amount_minor + CASH_DIRECTIONS[self.operation] * self.supplement.rounding_minor

    @property
    def payment(self) -> OrderPayment:
        amount = -self.amount_minor if self.operation in CREDITS else self.amount_minor
        return OrderPayment(PaymentMethod.WRISTBAND, amount, self.tap_id, self.card, record_hash(self.written))

    @property
    def order_after(self) -> CheckoutOrder | None:
        """The sale or refund including this tap's payment."""
        return None if self.order is None or self.is_paid_by_card else self.order.with_payment(self.payment)

    @property
    def is_partial_payment(self) -> bool:
        """True if the order is still unsettled after this tap."""
        after = self.order_after
        return after is not None and not after.is_settled

    def tap_body(self, roles: Collection[Role]) -> bytes:
        """Encode the TAP entry's body for a device whose certificate has these roles."""
        operation = signed_operation(self.operation, roles)
        return TapBody(
            self.tap_id, operation, self.amount_minor, self.witness, self.written, self.document, self.about
        ).encode()

    def ticket_load(self) -> TicketLoad | None:
        """Return the entry that announces this tap, if a ticket's credit pays it."""
        if (credit := self.credit) is None:
            return None
        amount_minor, written = CASH_DIRECTIONS[self.operation] * self.amount_minor, self.written[:RECORD_BYTES]
        return TicketLoad(
            ticket=credit.ticket,
            start_minor=credit.start_minor,
            amount_minor=amount_minor,
            card=self.card,
            tap_id=self.tap_id,
            written=record_hash(written)[:HASH_PREFIX_BYTES],
            write_seq=decode_record(written).seq,
        )

    def as_unfinished(self) -> UnfinishedTap:
        """A blank wristband's top-up is listed as its issue. The office then knows that every other top-up is later."""
        if self.is_owed:  # Its receipt has the goods and deposits, so it is neither a credit nor divided.
            return UnfinishedTap(self.tap_id, Operation.VOID, self.amount_minor, self.card, deposits_minor=0)
        is_first_top_up = self.operation is Operation.TOP_UP and not self.witness
        operation = Operation.ISSUE if is_first_top_up else self.operation
        lines = () if self.order is None else self.order.content.lines
        deposits_minor = -net_deposits_minor(lines) if operation is Operation.REFUND else None
        return UnfinishedTap(self.tap_id, operation, self.amount_minor, self.card, deposits_minor)

    def aborted_write(self) -> AbortedWrite:
        change_minor = self.amount_minor if self.operation in CREDITS else -self.amount_minor
        return AbortedWrite(self.written[:RECORD_BYTES], change_minor)

    def abort_body(self) -> bytes:
        return AbortBody(self.tap_id, record_hash(self.written)).encode()


def _info(tap: Basket | Intent) -> OperationInfo:
    if tap.operation is Operation.PAYOUT and tap.adjustment is not None:
        return TOP_UP_VOID
    if tap.credit is not None:
        return TICKET_CREDIT
    if tap.operation is Operation.REFUND and tap.order is None:
        return CREW_ALLOWANCE if tap.tap_id.startswith(ALLOWANCE) else CREDIT
    if tap.operation is Operation.REISSUE and tap.about and decode_record(tap.about).card == tap.card:
        return BALANCE_SYNC
    return operation_info(tap.operation, is_refund=tap.is_refund)


@dataclass(frozen=True, slots=True)
class OpenIntent:
    """A stored intent whose result has not been displayed yet."""

    intent: Intent
    committed: bool
    """True if the TAP entry is already in this device's log."""
    sequence: int = 0
    """Orders intents by age, across restarts."""
    is_paid: bool = False
    """True if staff have stated that they kept the money for this torn top-up."""

    def encode(self) -> bytes:
        fields: list[Value] = [self.sequence, self.committed, self.intent.encode()]
        return encode([*fields, True] if self.is_paid else fields)


@dataclass(frozen=True, slots=True)
class SalesState:
    """The state of selling that is restored at start-up."""

    receipt: int = 0
    """The number of the last receipt; 0 before the first."""
    last_sale: CheckoutOrder | None = None
    """The last sale, unless it was refunded."""
    partial: SavedOrder | None = None
    approvals: tuple[Approval, ...] = ()
    """Those that this device requested, and neither used nor released."""


NO_SALES: Final = SalesState()


def decode_open_intents(stored: Iterable[bytes]) -> list[OpenIntent]:
    """Decode stored intents, oldest first. Raise `StorageError` or a codec error."""
    return sorted(map(_decode_open_intent, stored), key=lambda opened: opened.sequence)


def _decode_open_intent(data: bytes) -> OpenIntent:
    match decode_array(data, bytes_max=INTENT_BYTES_MAX + 32):
        case [int(sequence), bool(committed), bytes(intent), *paid] if paid in ([], [True]):
            return OpenIntent(decode_intent(intent), committed, sequence, bool(paid))
        case _:
            raise StorageError(_UNREADABLE)


def decode_intent(data: bytes) -> Intent:
    """Invert :meth:`Intent.encode`. Raise `StorageError` or a codec error."""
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
            *optional,
        ] if version == INTENT_VERSION:
            about, order, supplement, adjustment = _decode_optional_fields(
                Operation(operation) if 0 <= operation <= max(Operation) else None, optional
            )
        case _:
            raise StorageError(_UNREADABLE)
    sizes = (len(tap_id), len(card), len(document))
    has_record_sizes = len(written) in {SIGNED_RECORD_BYTES, MAC_RECORD_BYTES} and len(witness) in {0, len(written)}
    is_owed = operation == Operation.REFUND and order is not None and not (witness or written)
    if sizes != (TAP_ID_BYTES, 8, 32) or not (has_record_sizes or is_owed):
        raise StorageError("an unfinished tap in this device's store has fields of the wrong size")
    if not 0 <= operation <= max(Operation) or not 0 <= amount <= AMOUNT_MINOR_MAX or slot not in {0, 1}:
        raise StorageError("an unfinished tap in this device's store has fields out of range")
    return Intent(
        tap_id=tap_id,
        card=card,
        operation=Operation(operation),
        amount_minor=amount,
        witness=witness,
        written=written,
        slot=slot,
        document=document,
        about=about,
        order=order,
        supplement=supplement,
        adjustment=adjustment,
    )


def _decode_optional_fields(
    operation: Operation | None, optional: Sequence[Value]
) -> tuple[bytes, CheckoutOrder | None, Supplement | None, Adjustment | None]:
    match optional:
        case [] if operation not in ABOUT_BYTES:
            return b"", None, None, None
        case [bytes(about)] if operation is not None and len(about) == ABOUT_BYTES.get(operation):
            return about, None, None, None
        case [bytes(about), value] if (
            operation is not None
            and len(about) == ABOUT_BYTES.get(operation, 0)
            and (order := decode_checkout_order(value)) is not None
        ):
            return about, order, None, None
        case [b"", value, bytes(supplement)] if operation in WITHOUT_RECEIPT and (
            (order := decode_checkout_order(value)) is not None or value is None
        ):
            return b"", order, decode_supplement(supplement), None
        case [b"", None, bytes(supplement), bytes(adjustment)] if operation in WITHOUT_RECEIPT:
            return b"", None, decode_supplement(supplement), decode_adjustment(adjustment)
        case _:
            raise StorageError("an unfinished tap in this device's store has invalid optional fields")


def next_basket(order: CheckoutOrder, amount_minor: int | None = None) -> Basket:
    """Build the basket for the order's next payment. `amount_minor` limits a debit.

    A credit is never split, because a wristband that leaves mid-tap could then hold a part that nobody knows of.
    """
    if order.top_up is not None and not order.is_card_refund:
        return Basket(order.top_up, order.total_minor, order.tap_id, order=order)
    if order.refunds_due:
        due = order.refunds_due[0]
        if due.kind is not PaymentMethod.WRISTBAND:
            operation = Operation.SALE if due.amount_minor > 0 else Operation.REFUND
            return Basket(operation, abs(due.amount_minor), order.tap_id, order=order, refund_method=due.kind)
        if due.amount_minor > 0:
            return Basket(Operation.SALE, due.amount_minor, order.tap_id, card=due.card, order=order)
        return Basket(Operation.VOID, -due.amount_minor, order.tap_id, due.reference, due.card, order=order)
    remaining = abs(order.remaining_minor)
    operation = Operation.SALE if order.remaining_minor >= 0 else Operation.REFUND
    if amount_minor is not None and operation is Operation.SALE:
        remaining = min(remaining, amount_minor)
    return Basket(operation, remaining, order.tap_id, order=order)
