"""The checks that need no wristband. They run when an order is entered, and again when its tap is authorised."""

from dataclasses import dataclass

from mesh.core.kinds import Operation, Role
from mesh.limits import SALE_TENDERS_MAX
from mesh.messages import _
from mesh.payments.entries.tap_validation import REQUIRED_ROLE
from mesh.payments.formats.tap_labels import goods_part
from mesh.payments.views.wristbands.caps import TillCap, TillTotals, first_exceeded_cap
from mesh.values import replace
from reader.orders.intent import Basket
from reader.orders.operations import CREDIT, CREW_ALLOWANCE, TOP_UP_VOID, signed_operation
from reader.wristbands import decline_text
from reader.wristbands.refusal import DeclineReason, TapRefusal
from reader.wristbands.terms import VenueTerms


@dataclass(frozen=True, slots=True)
class TapRequest:
    operation: Operation
    amount_minor: int
    about: bytes = b""
    """For a reissue, the record that it replaces."""
    is_top_up_void: bool = False
    is_credit: bool = False
    """True for a credit without a receipt."""
    is_overridden: bool = False
    later_minor: int = 0
    """For a sale that is split at the per-tap cap, the amount that is left for later taps."""
    is_ticket_void: bool = False
    is_deposit_return: bool = False
    """True for a refund that any reader may credit: what an order owes the guest beyond the payments it reverses."""
    own_minor: int = 0
    """For a sale, the deposits and tips in `total_minor`, which no crew allowance pays."""

    @property
    def total_minor(self) -> int:
        return self.amount_minor + self.later_minor

    @property
    def later_taps(self) -> int:
        if not self.later_minor:
            return 0
        return -(-self.later_minor // self.amount_minor)  # Rounded up.


def next_tap(basket: Basket, terms: VenueTerms | None) -> TapRequest:
    """Return the basket's next tap. A sale is split at the per-tap cap (spec/tap.md, "Orders")."""
    tap = TapRequest(
        operation=basket.operation,
        amount_minor=basket.amount_minor,
        about=basket.about,
        is_top_up_void=basket.info is TOP_UP_VOID,
        is_credit=basket.info in (CREDIT, CREW_ALLOWANCE),
        is_overridden=basket.is_overridden,
        own_minor=basket.amount_minor - goods_part(basket.tap_id, basket.amount_minor),
    )
    if basket.credit is not None:  # A ticket's credit.
        return replace(tap, is_ticket_void=tap.is_top_up_void)
    order = basket.order
    if terms is None or order is None:
        return tap
    if tap.operation is not Operation.SALE:
        return replace(tap, is_deposit_return=tap.operation is Operation.REFUND)

    cap_minor = terms.per_tap_cap_minor
    if tap.amount_minor <= cap_minor:
        return tap
    free_tenders = SALE_TENDERS_MAX - len(order.payments)
    if tap.amount_minor < order.remaining_minor:
        free_tenders -= 1  # The rest of the order needs one too.
    if tap.amount_minor > cap_minor * free_tenders:
        return tap  # The SALE entry has no room for so many parts, so `check_order` declines it as above the cap.
    return replace(tap, amount_minor=cap_minor, later_minor=tap.amount_minor - cap_minor)


def check_order(tap: TapRequest, terms: VenueTerms, roles: frozenset[Role], totals: TillTotals) -> TapRefusal | None:
    """Return the reason to decline this tap on any wristband. `totals` are this device's, for the tap's period."""
    return check_role(tap, roles) or _check_tap_cap(tap, terms) or _check_till_caps(tap, terms, roles, totals)


def check_revocation(roles: frozenset[Role]) -> TapRefusal | None:
    """Refuse every write by a revoked device, which has no roles: other readers would decline that wristband."""
    if roles:
        return None
    text = _("Use another reader: this one was revoked.")
    attendee = _("Please order at another bar.")
    return TapRefusal(DeclineReason.NOT_THIS_DEVICES_ROLE, text, attendee)


def check_role(tap: TapRequest, roles: frozenset[Role]) -> TapRefusal | None:
    if refusal := check_revocation(roles):
        return refusal
    operation = tap.operation
    if tap.is_deposit_return:  # The only refund that needs no till (spec/tap.md, "Well-formed taps").
        operation = signed_operation(operation, roles)
    needed = REQUIRED_ROLE[operation]
    if needed in roles:
        return None
    if needed is Role.TILL:
        text = _("Not allowed here: this device is not enrolled as a till.")
        attendee = _("Please ask at a till.")
    else:
        text = _("Not allowed here: this device is not enrolled as a reader.")
        attendee = _("Please ask at a bar.")
    return TapRefusal(DeclineReason.NOT_THIS_DEVICES_ROLE, text, attendee)


def _check_tap_cap(tap: TapRequest, terms: VenueTerms) -> TapRefusal | None:
    if tap.operation is not Operation.SALE or tap.amount_minor <= terms.per_tap_cap_minor:
        return None
    cap = terms.currency.format(terms.per_tap_cap_minor)
    staff = _("Take another payment: this needs too many taps of {cap}.").format(cap=cap)
    return TapRefusal(DeclineReason.OVER_CAP, staff, _("The limit is {cap} per tap.").format(cap=cap))


def _check_till_caps(
    tap: TapRequest, terms: VenueTerms, roles: frozenset[Role], totals: TillTotals
) -> TapRefusal | None:
    """Apply the caps on credits and payouts, which no approval lifts (spec/check.md, "Caps")."""
    caps = terms.caps
    # A payout's amount is unknown until its wristband is read, but is never zero.
    least_minor = max(tap.amount_minor, 1) if tap.operation is Operation.PAYOUT else tap.amount_minor
    cap = first_exceeded_cap(signed_operation(tap.operation, roles), least_minor, totals, caps)
    if tap.is_credit and tap.amount_minor > caps.credit_minor:
        text = decline_text.above_credit_cap(caps.credit_minor, terms.currency)
    elif cap is None:
        return None
    elif tap.is_top_up_void and cap is TillCap.PAYOUT and caps.payout_minor:
        text = decline_text.void_above_cap(terms.currency.format(caps.payout_minor))
    else:
        text = decline_text.above_cap(cap, tap.operation, tap.amount_minor, totals, caps, terms.currency)
    return TapRefusal(DeclineReason.OVER_TILL_CAP, text.staff, text.attendee, detail=text.detail)
