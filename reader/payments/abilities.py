"""The description of what a register can do, from which its prompts, buttons and `help` are built."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.tap_validation import REQUIRED_ROLE
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.views.config.bars import ALL_METHODS
from mesh.payments.views.wristbands.caps import ZERO_TOTALS, TillTotals, tap_totals
from mesh.values import replace
from reader.orders.intent import Basket, Intent
from reader.orders.operations import BALANCE_SYNC, signed_operation
from reader.wristbands.order_checks import check_order, next_tap
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class Abilities:
    """A register's roles, equipment and limits at one moment. The defaults allow everything."""

    roles: frozenset[Role] = frozenset({Role.READER, Role.TILL})
    """Empty once the device is revoked."""
    has_antenna: bool = True
    has_open_drawer: bool = True
    has_card_terminal: bool = True
    has_voucher_key: bool = True
    """Issuing vouchers leaves no log entry, so a register knows only whether it could verify one."""
    cash_increment: int = NO_ROUNDING
    """The venue's cash rounding, in minor units."""
    is_antenna_lost: bool = False
    """True while the register's NFC reader is disconnected. `has_antenna` is then false."""
    terms: VenueTerms | None = field(default=None, repr=False)
    torn_intents: Callable[[], Iterable[Intent]] = field(default=tuple, compare=False, repr=False)
    till_totals: Callable[[], Mapping[int, TillTotals]] = field(default=dict, compare=False, repr=False)
    """Looks up this device's top-up and payout totals by venue period."""
    methods: frozenset[PaymentMethod] = ALL_METHODS
    """Those that the register's bar takes."""
    may_refund_by_hand: bool = False
    """True if the office decides about the card terminal. It may have turned cards off since a sale."""

    @property
    def takes_cash(self) -> bool:
        return PaymentMethod.CASH in self.methods

    def for_refund(self) -> Abilities:
        """Allow a refund in the way that it was paid, even if the bar has stopped taking that. Cash needs a drawer."""
        methods = ALL_METHODS if self.has_open_drawer else ALL_METHODS - {PaymentMethod.CASH}
        has_terminal = self.has_card_terminal or self.may_refund_by_hand
        return replace(self, methods=self.methods | methods, has_card_terminal=has_terminal)

    def can_start(self, operation: Operation) -> bool:
        """Return False if this register would decline the operation on every wristband, unless an order needs it."""
        return self.has_antenna and REQUIRED_ROLE[operation] in self.roles

    def can_tap(self, operation: Operation) -> bool:
        """Like :meth:`can_start`, but include the refund of an order's returned deposits."""
        return self.can_start(signed_operation(operation, self.roles))

    def tap_obstacle(self, operation: Operation) -> str:
        """Return the reason why :meth:`can_start` is false, or an empty string."""
        if self.can_start(operation):
            return ""
        if not self.has_antenna:
            return _("the NFC reader is disconnected") if self.is_antenna_lost else NO_ANTENNA
        if not self.roles:
            return _("this device is revoked")
        if REQUIRED_ROLE[operation] is Role.TILL:
            return _("send the guest to a till: this device is not enrolled as one")
        return _("this device is not enrolled as a reader")

    def limit_obstacle(self, basket: Basket) -> str:
        """Explain the limit that rules out a tap for this basket although :meth:`can_tap` is true. Empty if none."""
        if self.terms is None or not self.can_tap(basket.operation) or basket.refund_method is not None:
            return ""
        tap, totals = next_tap(basket, self.terms), {} if basket.operation is Operation.SALE else self.till_totals()
        if basket.info is BALANCE_SYNC:  # It credits only the difference.
            tap = replace(tap, amount_minor=max(0, tap.amount_minor - decode_record(basket.about).balance))
        used = totals.get(self.terms.limits.period, ZERO_TOTALS)
        for torn in self.torn_intents() if tap.is_deposit_return else ():
            if (torn.order and torn.order.nonce) != (basket.order and basket.order.nonce):
                used += tap_totals(signed_operation(torn.operation, self.roles), torn.amount_minor)
        refusal = check_order(tap, self.terms, self.roles, used)
        return "" if refusal is None else refusal.explanation


ALL_ABILITIES: Final = Abilities()
NO_ANTENNA: Final = _("no NFC reader is set up here: start with --device").vary(
    on_page="no NFC reader is set up here: ask a manager"
)
