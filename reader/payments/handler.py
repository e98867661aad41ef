"""The interface between the checkout and a payment method.

A :class:`PaymentHandler` holds all that is specific to one method: its command, its texts and the decision whether it
can pay an order. Handlers are stateless and do no I/O; :mod:`reader.tap.payment_flow` acts on their decisions.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from mesh.core.kinds import Operation, Role
from mesh.messages import Message
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.register.vouchers import Redemption
from reader.orders.intent import Basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.abilities import Abilities
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class Pay:
    """The event by which staff choose a method for the current order or refund."""

    method: PaymentMethod
    amount_minor: int | None = None
    """The amount tendered. None means exactly the amount due."""
    reference: str = ""
    """A method-specific identifier, such as a voucher number."""


@dataclass(frozen=True, slots=True)
class PaymentNotice:
    """A notice that a payment method defines for itself; the counterpart of a `TapNotice` member."""

    value: str
    """The stable name in JSON output."""
    title: str
    attendee: str
    staff: Message
    """A template that may use `{amount}` (due), `{note}` and `{choose}` (how to choose the method)."""
    choose: str = ""
    is_decline: bool = False
    """True for a red panel with the decline sound, instead of an amber one."""
    is_question: bool = False
    """True if the notice belongs to a :class:`PendingPayment`, whose panel stays until staff answer."""


@dataclass(frozen=True, slots=True)
class PaymentRejected:
    """A decision to show `notice` and leave the order unchanged."""

    notice: PaymentNotice
    note: str = ""


@dataclass(frozen=True, slots=True)
class PendingPayment:
    """A decision to ask staff first. They confirm by choosing the method again."""

    request: Pay
    order: CheckoutOrder
    notice: PaymentNotice
    note: str
    attendee: str
    staff: str

    def is_for(self, order: CheckoutOrder) -> bool:
        return (order.nonce, order.remaining_minor) == (self.order.nonce, self.order.remaining_minor)


@dataclass(frozen=True, slots=True)
class AwaitWristband:
    """A decision to arm the reader for a tap."""

    basket: Basket


@dataclass(frozen=True, slots=True)
class AwaitTerminal:
    """A decision to send the order's amount due to the card terminal."""

    order: CheckoutOrder


type PaymentStep = PaymentRejected | PendingPayment | AwaitWristband | AwaitTerminal
"""A decision that moves no money yet."""
type PaymentDecision = OrderPayment | PaymentStep


@dataclass(frozen=True, slots=True)
class PaymentContext:
    terms: VenueTerms | None
    roles: frozenset[Role]
    name_of: Callable[[bytes], str]
    """Maps a log id to its device's name."""
    voucher_uses: Callable[[bytes], Sequence[Redemption]]
    pending: Pay | None
    """The request of this method that awaits confirmation for this order."""


class PaymentHandler:
    """Base class of payment methods. By default a method is always offered and pays the amount due at once."""

    method: PaymentMethod
    command: str
    """The word that staff type. Empty if they cannot choose this method."""
    label: str
    """The name on buttons and receipts."""
    manner: str
    """The phrase for console output, such as "in cash"."""
    amount_text: Message
    """The template for one payment, such as "{amount} in cash"."""
    refund_notice: PaymentNotice
    """The notice that a refund must use this method."""
    refund_instruction: str = ""
    """The staff text of the panel while such a refund is due."""
    repayment_notice: PaymentNotice | None = None
    """The notice that proposes this method if the guest owes money for a refund."""
    example: str = ""
    """The entry in `help`, if it differs from `command`."""
    prompt: str = ""
    """The choice to offer instead of `command` if staff must enter a value first."""
    prompt_example: str = ""
    uses_antenna: bool = False
    opens_drawer: bool = False
    is_token: bool = False
    """True for a physical token such as a voucher: it is refunded last and only in full, and never pays money out."""
    return_token_text: str = ""
    """The instruction to return the token when its order is cancelled."""

    def obstacle(self, abilities: Abilities) -> str:
        """Return the reason why this register rejects the method's commands now, or an empty string."""
        return ""

    def can_settle(self, operation: Operation, abilities: Abilities) -> bool:
        """Return True if prompts and buttons may offer this method for an amount that is due as this operation."""
        return not self.obstacle(abilities)

    def payable_minor(self, order: CheckoutOrder) -> int:
        """Return the most that this method may pay of the order's remaining amount."""
        return order.remaining_minor

    def parse(self, words: list[str], parse_amount: Callable[[list[str]], int]) -> Pay | None:
        """Parse a command other than the bare `command`. Return None if it is not for this method."""
        return None

    def pay(self, request: Pay, order: CheckoutOrder, context: PaymentContext) -> PaymentDecision:
        """Decide on a payment. If `order` has refunds due, the next one is due to this method."""
        return OrderPayment(self.method, order.due_minor)
