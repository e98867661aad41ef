"""Offline authorisation of a tap. It runs before the intent is stored, so a decline never moves money.

The first check that fails gives the reason:

1. The device has a venue configuration and the role that the operation requires.
2. The wristband is readable and belongs to this event, and its record belongs to this chip.
3. The replicated logs do not show the wristband to be replaced, lost, paid out, blocked, rolled back or cloned
   (both in :mod:`reader.wristbands.wristband_checks`). A payout also requires that the balance is not held back.
4. The amount is within the balance, less a manager's debits and any duplicate of a ticket's credit. Only a blank
   wristband can be issued.
5. The tap is within the per-tap cap and the till's caps (:mod:`reader.wristbands.order_checks`), even online.
6. The wristband is within its offline limits (:mod:`reader.wristbands.limit_checks`), or the settlement service has
   approved this tap. A top-up that could not be spent here is declined, and a reissue above the offline ceiling needs
   an approval. After the event has ended, so does every payout and reissue. A manager can override that check
   only if it gets no answer. A record that the ledger's standing updates show to be outdated needs an approval for
   any tap.

For a sale that is split at the per-tap cap, checks 4 and 6 include its later taps, so that a guest is declined before
the first part rather than halfway.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from mesh.core.kinds import Operation, Role
from mesh.messages import _, capitalise, message_of, sentences
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import RECORD_VERSION, WristbandRecord
from mesh.payments.views.wristbands.caps import ZERO_TOTALS, TillTotals, tap_totals
from mesh.values import replace
from reader.card import (
    AllowanceUsedUp,
    BalanceTooHigh,
    BlankWristband,
    CardWornOut,
    NotEnoughBalance,
    check_balance,
    check_capacity,
    next_record,
)
from reader.orders.intent import Intent
from reader.orders.operations import signed_operation
from reader.wristbands import offline_limits
from reader.wristbands.decline_text import GO_TO_TILL
from reader.wristbands.limit_checks import check_offline_limits
from reader.wristbands.offline_limits import SettlementStatus
from reader.wristbands.order_checks import TapRequest, check_order, check_role
from reader.wristbands.presented import PresentedWristband
from reader.wristbands.refusal import DeclineReason, TapRefusal
from reader.wristbands.terms import VenueTerms
from reader.wristbands.wristband_checks import check_wristband

__all__ = ["AuthorisingDevice", "DeclineReason", "PresentedWristband", "TapRefusal", "authorise", "check_wristband"]


@dataclass(frozen=True, slots=True)
class AuthorisingDevice:
    roles: frozenset[Role]
    key_id: bytes


def authorise(
    tap: TapRequest,
    presented: PresentedWristband,
    terms: VenueTerms | None,
    device: AuthorisingDevice,
    name_of: Callable[[bytes], str],
    torn: Iterable[Intent] = (),
) -> WristbandRecord | TapRefusal:
    """Return the record to write, or the reason to decline. `torn` has this device's interrupted taps."""
    if terms is None:
        return TapRefusal(
            DeclineReason.NO_VENUE_DOCUMENT,
            _("Connect this reader to another device first: it has no venue configuration yet."),
            _("This bar is not ready yet. Nothing was charged."),
        )
    refusal = (
        check_role(tap, device.roles)
        or check_wristband(presented, terms, name_of)
        or _check_payout_holds(tap, presented)
        or _check_deductions(tap, presented, terms)
        or _check_duplicates(tap, presented, terms)
        or _check_own_money(tap, presented)
        or _check_issuance(tap, presented, terms, device)
    )
    if refusal is not None:
        return refusal
    try:
        record = _draft_record(tap, presented, terms, device)
        totals = _totals_under_caps(tap, presented, device, torn, record.period)
        refusal = check_order(tap, terms, device.roles, totals) or check_offline_limits(tap, record, presented, terms)
        if refusal is not None:
            return refusal
        if tap.is_top_up_void:
            # It was checked as a payout, but the guest has spent nothing (spec/tap.md, "Correcting a top-up").
            record = replace(record, offline_spent=record.offline_spent - tap.amount_minor)
        check_capacity(record, terms.currency)
        return record
    except NotEnoughBalance as error:
        return _with_shortfall(_refusal_for(DeclineReason.NOT_ENOUGH_BALANCE, error), presented, terms)
    except BalanceTooHigh as error:
        return _refusal_for(DeclineReason.BALANCE_TOO_HIGH, error)
    except CardWornOut as error:
        return _refusal_for(DeclineReason.WORN_OUT, error, GO_TO_TILL)
    except AllowanceUsedUp as error:
        return _refusal_for(DeclineReason.ALLOWANCE_USED_UP, error, GO_TO_TILL)


def _check_payout_holds(tap: TapRequest, presented: PresentedWristband) -> TapRefusal | None:
    """Pay no cash while the office holds back the same money (spec/money.md, "What is payable").

    The void of a top-up is a payout too, but only a bank payout in doubt stops it (spec/money.md, "Bank payouts").
    """
    if tap.operation is not Operation.PAYOUT:
        return None
    if not tap.is_top_up_void and presented.settlement.has_excess_return():
        text = _("Do not pay out. Send the guest to the office: a bar has returned more deposits than it may.")
        return TapRefusal(DeclineReason.OVER_TILL_CAP, text, _("Please ask at the office."), charge_status="")
    if not tap.is_top_up_void and presented.settlement.has_stale_correction():
        text = _("Do not pay out. Send the guest to the office: a correction must be checked.")
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text, _("Please ask at the office."), charge_status="")
    if presented.standing is None or not presented.standing.in_doubt_minor:
        return None
    text = _("Do not pay out. Send the guest to the office: this balance may have been paid to a bank account.")
    return TapRefusal(DeclineReason.PAID_OUT, text, _("Please ask at the office."))


def _check_deductions(tap: TapRequest, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    """Keep a debit from taking money that the chip still shows, although its account has lost it."""
    if tap.operation in CREDITS or not presented.settlement.deducted_minor:
        return None
    if tap.total_minor <= presented.usable_minor:
        return None
    text = _("Only {amount} is left: this balance has been adjusted.").format(
        amount=terms.currency.format(presented.usable_minor)
    )
    return TapRefusal(DeclineReason.NOT_ENOUGH_BALANCE, text, text)


def _check_duplicates(tap: TapRequest, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    """Keep a debit from taking what the guest has received twice (spec/money.md, "Ticket credit" and "Charges")."""
    if tap.operation in CREDITS:
        return None
    if tap.is_ticket_void:  # It undoes a load, and pays the guest nothing.
        return None
    if tap.operation is Operation.PAYOUT and not tap.is_top_up_void:
        return _check_cash_for_ticket_credit(presented)
    if presented.free_minor == max(0, presented.usable_minor) or tap.total_minor <= presented.free_minor:
        return None
    if not presented.settlement.duplicate_minor:
        left = _("Only {amount} is left: the rest was spent with a previous wristband.")
        text = left.format(amount=terms.currency.format(presented.free_minor))
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text, sentences(text, _("Please ask at the office.")))
    text = _("Only {amount} is left: a ticket's credit was cancelled or loaded twice.").format(
        amount=terms.currency.format(presented.free_minor)
    )
    return TapRefusal(DeclineReason.DUPLICATE_CREDIT, text, sentences(text, _("Please ask at the office.")))


def _check_cash_for_ticket_credit(presented: PresentedWristband) -> TapRefusal | None:
    """Pay no cash at all while another till may pay the same credit (spec/tickets.md, "Cash payouts")."""
    if presented.settlement.shares_credit():
        text = _("Do not pay out. Send the guest to the office: a ticket's credit was cancelled or loaded twice.")
        return TapRefusal(DeclineReason.DUPLICATE_CREDIT, text, _("Please ask at the office."), charge_status="")
    if presented.settlement.may_have_duplicate(presented.usable_minor):
        text = _("Do not pay out yet. Try again once the tills have synced: this may be ticket credit.")
        attendee = _("Your wristband cannot be checked right now. Please come back later, or ask at the office.")
        return TapRefusal(DeclineReason.TICKET_UNCONFIRMED, text, attendee, charge_status="")
    return None


def _check_own_money(tap: TapRequest, presented: PresentedWristband) -> TapRefusal | None:
    """Keep a crew allowance from paying a deposit or a tip, either of which can become cash."""
    if tap.operation is not Operation.SALE or not tap.own_minor:
        return None
    if presented.spendable_minor(tap.total_minor - tap.own_minor) >= min(tap.total_minor, presented.usable_minor):
        return None
    text = _("A crew allowance pays no deposit or tip.")
    return TapRefusal(DeclineReason.NOT_ENOUGH_BALANCE, text, text)


def _check_issuance(
    tap: TapRequest, presented: PresentedWristband, terms: VenueTerms, device: AuthorisingDevice
) -> TapRefusal | None:
    """Allow only a till's credit as a first tap, and no issue after that (spec/tap.md, "Well-formed taps")."""
    if presented.record is None:
        if tap.operation not in CREDITS:
            return TapRefusal(
                DeclineReason.NO_BALANCE_YET,
                _("Top up this wristband first: it has no balance yet."),
                _("Please top up your wristband first."),
            )
        if Role.TILL not in device.roles:
            text = _("Send the guest to a till: this wristband has never been topped up.")
            return TapRefusal(DeclineReason.NO_BALANCE_YET, text, _("Please ask at a till."))
    elif tap.operation is Operation.ISSUE:
        return TapRefusal(
            DeclineReason.ISSUED_ALREADY,
            _("Use a new wristband, or top this one up: it is already in use and has {amount}.").format(
                amount=terms.currency.format(presented.usable_minor)
            ),
            _("This wristband is already in use. It was not changed."),
        )
    return None


def _draft_record(
    tap: TapRequest, presented: PresentedWristband, terms: VenueTerms, device: AuthorisingDevice
) -> WristbandRecord:
    """Return the record after this tap. Errors of :func:`next_record` propagate."""
    current = presented.record
    if current is not None and tap.later_minor:
        check_balance(current.balance, tap.total_minor, terms.currency)
    version = presented.view.version if isinstance(presented.view, BlankWristband) else RECORD_VERSION
    record = next_record(
        current,
        tap.operation,
        tap.amount_minor,
        card=presented.card,
        event=terms.event,
        reader=device.key_id,
        currency=terms.currency,
        version=version,
    )
    if current is None or _is_confirmed(presented.settlement):
        return offline_limits.reset_offline_counters(record, current, terms.limits.period)
    return record


def _is_confirmed(settlement: SettlementStatus) -> bool:
    """Only the settlement service can renew the offline limits (spec/check.md, "Renewal")."""
    return settlement.settled or settlement.is_approved


def _totals_under_caps(
    tap: TapRequest, presented: PresentedWristband, device: AuthorisingDevice, torn: Iterable[Intent], period: int
) -> TillTotals:
    """Return what this device has used of its caps. Torn taps on other wristbands count, as they may yet be signed."""
    if tap.operation is Operation.SALE:  # No total limits a sale, so it does not wait for the lookup.
        return ZERO_TOTALS
    totals = presented.till_totals().get(period, ZERO_TOTALS)
    for intent in torn:
        if intent.card != presented.card:
            totals += tap_totals(signed_operation(intent.operation, device.roles), intent.amount_minor)
    return totals


def _with_shortfall(refusal: TapRefusal, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal:
    """Say so if the quoted balance is too low, as after a cancelled sale that had reached the chip."""
    settlement = presented.settlement
    shortfall_minor = (settlement.exact_minor() or 0) - settlement.held_minor - presented.usable_minor
    if shortfall_minor <= 0:
        return refusal
    advice = _("The wristband lacks {amount} until a till uses Sync balance.")
    text = sentences(refusal.explanation, advice.format(amount=terms.currency.format(shortfall_minor)))
    return replace(refusal, explanation=text, attendee=text)


def _refusal_for(reason: DeclineReason, error: Exception, attendee: str = "") -> TapRefusal:
    text = capitalise(message_of(error))
    return TapRefusal(reason, text, attendee or text, charge_status="")
