"""Offline authorisation of a tap. It runs before the intent is stored, so a decline never moves money.

The first check that fails gives the reason:

1. The device has a venue configuration and the role that the operation requires.
2. The wristband is readable and belongs to this event, and its record belongs to this chip.
3. The replicated logs do not show the wristband to be replaced, paid out, blocked, rolled back or cloned.
4. The amount is within the balance, less any duplicate of a ticket's credit. Only a blank wristband can be issued.
5. The tap is within the per-tap cap and the till's caps (:mod:`reader.wristbands.order_checks`), even online.
6. The wristband is within its offline limits (:mod:`reader.wristbands.offline_limits`), or the settlement service has
   approved this tap. A top-up that could not be spent here is declined, and a reissue above the offline ceiling needs
   an approval. After the event has ended, so does every payout and reissue. A manager can override that check
   only if it gets no answer.

For a sale that is split at the per-tap cap, checks 4 and 6 include its later taps, so that a guest is declined before
the first part rather than halfway.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace

from mesh.core.kinds import Operation, Role
from mesh.messages import _, capitalise, message_of, sentences
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import (
    PACKED_VERSION,
    RECORD_VERSION,
    WristbandRecord,
    decode_record,
    record_hash,
)
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckVerdict
from mesh.payments.views.wristbands.caps import ZERO_TOTALS, TillTotals, tap_totals
from mesh.payments.views.wristbands.standing import TapRef, WristbandStanding, WristbandStatus
from reader.card import (
    FIRST_SEQ,
    AllowanceUsedUp,
    BalanceTooHigh,
    BlankWristband,
    CardView,
    CardWornOut,
    InconsistentWristband,
    NotEnoughBalance,
    UnreadableWristband,
    ValidWristband,
    check_balance,
    check_capacity,
    next_record,
)
from reader.orders.intent import Intent
from reader.orders.operations import signed_operation
from reader.wristbands import decline_text, offline_limits
from reader.wristbands.decline_text import GO_TO_TILL
from reader.wristbands.offline_limits import UNKNOWN_SETTLEMENT, OnlineCheckState, SettlementStatus
from reader.wristbands.order_checks import TapRequest, check_order, check_role
from reader.wristbands.refusal import DeclineReason, TapRefusal
from reader.wristbands.terms import VenueTerms

__all__ = ["AuthorisingDevice", "DeclineReason", "PresentedWristband", "TapRefusal", "authorise", "check_wristband"]


@dataclass(frozen=True, slots=True)
class AuthorisingDevice:
    roles: frozenset[Role]
    key_id: bytes


@dataclass(frozen=True, slots=True)
class PresentedWristband:
    """A wristband's id (`card`) and contents (`view`), with all that this device knows about it."""

    card: bytes
    view: CardView
    standing: WristbandStanding | None
    """Evidence from the logs. None if the wristband is unreadable or there is no venue configuration."""
    settlement: SettlementStatus = UNKNOWN_SETTLEMENT
    till_totals: Callable[[], Mapping[int, TillTotals]] = field(default=dict, compare=False, repr=False)
    """Looks up this device's totals under its caps, by venue period. A sale does not wait for that."""
    replaced: SettlementStatus = UNKNOWN_SETTLEMENT
    """During a reissue, the status of the wristband whose account is moved."""
    chip_refusal: TapRefusal | None = None
    """The decline for a chip that must not be written, whatever its record says."""

    @property
    def usable_minor(self) -> int:
        """The record's balance, less what a manager has debited."""
        return self.view.record.balance - self.settlement.deducted_minor if isinstance(self.view, ValidWristband) else 0

    @property
    def free_minor(self) -> int:
        """The usable balance, without ticket credit that was cancelled or loaded twice."""
        return max(0, self.usable_minor - self.settlement.duplicate_minor)


def authorise(
    tap: TapRequest,
    presented: PresentedWristband,
    terms: VenueTerms | None,
    device: AuthorisingDevice,
    name_of: Callable[[bytes], str],
    torn: Iterable[Intent] = (),
) -> WristbandRecord | TapRefusal:
    """Return the record to write, or the reason to decline. `torn` taps may yet be signed, so they use up the caps."""
    if terms is None:
        return TapRefusal(
            DeclineReason.NO_VENUE_DOCUMENT,
            _("Connect this reader to another device first: it has no venue configuration yet."),
            _("This bar is not ready yet. Nothing was charged."),
        )
    refusal = check_role(tap, device.roles) or check_wristband(presented, terms, name_of)
    refusal = refusal or _check_payout_in_doubt(tap, presented) or _check_deductions(tap, presented, terms)
    refusal = refusal or _check_duplicates(tap, presented, terms)
    if refusal is not None:
        return refusal
    try:
        record = _apply_amount(tap, presented, terms, device)
        if isinstance(record, TapRefusal):
            return record
        record = _reset_limits_if_confirmed(record, presented, terms)
        totals = {} if tap.operation is Operation.SALE else presented.till_totals()
        others = (one for one in torn if one.card != presented.card and tap.operation is not Operation.SALE)
        reserved = (tap_totals(signed_operation(one.operation, device.roles), one.amount_minor) for one in others)
        refusal = check_order(tap, terms, device.roles, sum(reserved, totals.get(record.period, ZERO_TOTALS)))
        refusal = refusal or _check_offline_limits(tap, record, presented, terms)
        if tap.is_top_up_void:  # The guest has spent nothing.
            record = replace(record, offline_spent=record.offline_spent - tap.amount_minor)
        if refusal is None:
            check_capacity(record, terms.currency)
        return refusal or record
    except NotEnoughBalance as error:
        return _refusal_for(DeclineReason.NOT_ENOUGH_BALANCE, error)
    except BalanceTooHigh as error:
        return _refusal_for(DeclineReason.BALANCE_TOO_HIGH, error)
    except CardWornOut as error:
        return _refusal_for(DeclineReason.WORN_OUT, error, GO_TO_TILL)
    except AllowanceUsedUp as error:
        return _refusal_for(DeclineReason.ALLOWANCE_USED_UP, error, GO_TO_TILL)


def check_wristband(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    """Run checks 2 and 3, which do not depend on the order."""
    if presented.chip_refusal is not None and presented.view == UnreadableWristband(None):
        return presented.chip_refusal  # It explains why the slots cannot be read.
    return _check_readable(presented, terms) or _check_standing(presented, terms, name_of) or presented.chip_refusal


def _check_readable(presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    match presented.view:
        case BlankWristband():
            return None
        case ValidWristband(record=record):
            return _check_origin(record, presented.card, terms)
        case InconsistentWristband():
            return TapRefusal(
                DeclineReason.SLOTS_DISAGREE,
                _("Send the guest to a till: the data on this wristband is damaged.").vary(
                    at_till="Replace this wristband: its data is damaged."
                ),
            )
        case UnreadableWristband(unproven=None, version=version) if version == PACKED_VERSION:
            return TapRefusal(
                DeclineReason.OVERWRITTEN,
                _("Send the guest to a till: this wristband is from another event, or was overwritten.").vary(
                    at_till="Replace this wristband: it is from another event, or was overwritten."
                ),
            )
        case UnreadableWristband(unproven=None):
            return TapRefusal(
                DeclineReason.UNREADABLE,
                _("Tap again, or send the guest to a till: this wristband cannot be read.").vary(
                    at_till="Tap again, or replace this wristband: it cannot be read."
                ),
            )
        case UnreadableWristband(unproven=record):
            assert record is not None
            return _check_origin(record, presented.card, terms) or TapRefusal(
                DeclineReason.UNKNOWN_WRITER,
                _(
                    "Send the guest to a till, or let this reader sync: the wristband was used at an unknown device."
                ).vary(at_till="Let this till sync, or replace the wristband: it was used at an unknown device."),
                detail=f"last written with key {record.reader.hex()}",
            )


def _check_origin(record: WristbandRecord, card: bytes, terms: VenueTerms) -> TapRefusal | None:
    if record.event != terms.event:
        text = _("This wristband is from another event.")
        return TapRefusal(DeclineReason.WRONG_EVENT, text, text)
    if record.card != card:
        return TapRefusal(
            DeclineReason.OTHER_CHIP,
            _("Do not serve. This wristband is a copy."),
        )
    return None


def _check_standing(
    presented: PresentedWristband, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal | None:
    standing = presented.standing
    if standing is None:
        return None

    def with_evidence(reason: DeclineReason, explanation: str, label: str, tap: TapRef) -> TapRefusal:
        detail = f"{label}: {describe_tap(tap, terms.currency, name_of)}"
        return TapRefusal(reason, explanation, taps=(tap,), detail=detail)

    if standing.replaced_by is not None:
        text = _("Do not serve. Keep this wristband for its owner: it has been replaced.")
        refusal = with_evidence(DeclineReason.REPLACED, text, "balance moved", standing.replaced_by)
        attendee = _("This wristband has been replaced. Please ask at a till.").vary(
            at_till="This wristband has been replaced."
        )
        return replace(refusal, attendee=attendee)
    if standing.is_paid_out:
        text = _("Do not serve or pay out. This wristband's balance was paid to a bank account or donated.")
        return TapRefusal(DeclineReason.PAID_OUT, text, _("This wristband's balance has been paid out."))
    if standing.status is WristbandStatus.HELD:
        return _blocked(presented.card, standing, terms, name_of)
    if standing.is_rejected_copy:
        return TapRefusal(DeclineReason.COPY, _("Do not serve. A manager has confirmed that this wristband is a copy."))
    if standing.unvouched is not None and (presented.settlement.omits_sales or not _is_within_account(presented)):
        problem = _("This wristband was last used at {device}, which is out of service.")
        advice = _("Send the guest to a till, or let this reader sync.").vary(
            at_till="Let this till sync, or replace the wristband."
        )
        return TapRefusal(DeclineReason.UNVOUCHED, sentences(advice, problem.format(device=standing.unvouched)))
    if standing.consumed_by is not None:
        text = _("Do not serve. Send the guest to a till: this wristband is out of date and may be a copy.").vary(
            at_till="Do not serve. Replace this wristband: it is out of date and may be a copy."
        )
        return with_evidence(
            DeclineReason.OLDER_STATE, text, "it shows an older state than the tap", standing.consumed_by
        )
    if standing.sibling is not None:
        text = _("Do not serve. Send the guest to a till: this wristband was copied.").vary(
            at_till="Do not serve. Replace this wristband: it was copied."
        )
        return with_evidence(DeclineReason.COPY, text, "its previous state was also used", standing.sibling)
    return None


def _is_within_account(presented: PresentedWristband) -> bool:
    record, account_minor = _current_record(presented), presented.settlement.account_minor
    return record is not None and account_minor is not None and record.balance <= account_minor


def _blocked(
    card: bytes, standing: WristbandStanding, terms: VenueTerms, name_of: Callable[[bytes], str]
) -> TapRefusal:
    taps = tuple(tap for conflict in standing.conflicts for tap in conflict.taps)
    detail = "double spend: " + " and ".join(describe_tap(tap, terms.currency, name_of) for tap in taps)
    if standing.at_risk_minor:
        detail += f"; {terms.currency.format(standing.at_risk_minor)} at risk"
    if any(conflict.card == card for conflict in standing.conflicts):
        text = _("Do not serve. Send the guest to a till: this wristband is blocked because it was copied.").vary(
            at_till="Do not serve. Replace this wristband: it is blocked because it was copied."
        )
    else:  # Its balance came from a wristband that was replaced twice.
        text = _("Do not serve. Send the guest to a till: this wristband is blocked.").vary(
            at_till="Do not serve. Send the guest to the office: this wristband is blocked."
        )
    return TapRefusal(DeclineReason.HELD, text, taps=taps, detail=detail)


def _check_payout_in_doubt(tap: TapRequest, presented: PresentedWristband) -> TapRefusal | None:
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
    if tap.operation in CREDITS or not presented.settlement.deducted_minor or tap.total_minor <= presented.usable_minor:
        return None
    text = _("Only {amount} is left: this balance has been adjusted.").format(
        amount=terms.currency.format(presented.usable_minor)
    )
    return TapRefusal(DeclineReason.NOT_ENOUGH_BALANCE, text, text)


def _check_duplicates(tap: TapRequest, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    settlement, is_cash = presented.settlement, tap.operation is Operation.PAYOUT
    if tap.operation in CREDITS or tap.is_ticket_void:
        return None
    if is_cash and not tap.is_top_up_void:
        if settlement.shares_credit():
            text = _("Do not pay out. Send the guest to the office: a ticket's credit was cancelled or loaded twice.")
            return TapRefusal(DeclineReason.DUPLICATE_CREDIT, text, _("Please ask at the office."), charge_status="")
        if settlement.may_have_duplicate(presented.usable_minor):
            text = _("Do not pay out yet. Try again once the tills have synced: this may be ticket credit.")
            attendee = _("Your wristband cannot be checked right now. Please come back later, or ask at the office.")
            return TapRefusal(DeclineReason.TICKET_UNCONFIRMED, text, attendee, charge_status="")
    elif settlement.duplicate_minor and tap.total_minor > presented.free_minor:
        text = _("Only {amount} is left: a ticket's credit was cancelled or loaded twice.").format(
            amount=terms.currency.format(presented.free_minor)
        )
        return TapRefusal(DeclineReason.DUPLICATE_CREDIT, text, sentences(text, _("Please ask at the office.")))
    return None


def _apply_amount(
    tap: TapRequest, presented: PresentedWristband, terms: VenueTerms, device: AuthorisingDevice
) -> WristbandRecord | TapRefusal:
    """Return the record after this tap. Errors of :func:`next_record` propagate."""
    current = presented.view.record if isinstance(presented.view, ValidWristband) else None
    version = presented.view.version if isinstance(presented.view, BlankWristband) else RECORD_VERSION
    if current is None and tap.operation in CREDITS and Role.TILL not in device.roles:  # Only tills issue.
        text = _("Send the guest to a till: this wristband has never been topped up.")
        return TapRefusal(DeclineReason.NO_BALANCE_YET, text, _("Please ask at a till."))
    if current is None and tap.operation not in CREDITS:
        return TapRefusal(
            DeclineReason.NO_BALANCE_YET,
            _("Top up this wristband first: it has no balance yet."),
            _("Please top up your wristband first."),
        )
    if current is not None and tap.operation is Operation.ISSUE:
        return TapRefusal(
            DeclineReason.ISSUED_ALREADY,
            _("Use a new wristband, or top this one up: it is already in use and has {amount}.").format(
                amount=terms.currency.format(presented.usable_minor)
            ),
            _("This wristband is already in use. It was not changed."),
        )
    if current is not None and tap.later_minor:
        check_balance(current.balance, tap.total_minor, terms.currency)
    return next_record(
        current,
        tap.operation,
        tap.amount_minor,
        card=presented.card,
        event=terms.event,
        reader=device.key_id,
        currency=terms.currency,
        version=version,
    )


def _reset_limits_if_confirmed(
    record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> WristbandRecord:
    current = _current_record(presented)
    if current is None or _is_confirmed(presented.settlement):
        return offline_limits.reset_offline_counters(record, current, terms.limits.period)
    return record


def _current_record(presented: PresentedWristband) -> WristbandRecord | None:
    return presented.view.record if isinstance(presented.view, ValidWristband) else None


def _is_confirmed(settlement: SettlementStatus) -> bool:
    return settlement.settled or _is_approved(settlement)


def _is_approved(settlement: SettlementStatus) -> bool:
    return settlement.response is not None and settlement.response.verdict is CheckVerdict.ALLOWED


def _check_offline_limits(
    tap: TapRequest, record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> TapRefusal | None:
    current, settlement, response = _current_record(presented), presented.settlement, presented.settlement.response
    if tap.operation is Operation.REISSUE:
        return _check_reissue(tap, presented, terms)
    if current is None:
        return None
    if tap.operation is Operation.TOP_UP:
        if _is_approved(settlement) or _can_check_online(current, settlement):
            return None
        limit = offline_limits.limit_blocking_top_up(record, tap.amount_minor, settlement, terms.limits)
    elif tap.operation in CREDITS:
        return None
    elif response is not None and response.verdict is CheckVerdict.ALLOWED:
        return _check_approved_amount(tap, offline_limits.approved_minor(response, settlement), settlement, terms)
    elif tap.later_minor:
        limit = _limit_blocking_last_part(tap, record, settlement, terms)
    else:
        is_cash = tap.operation is Operation.PAYOUT
        limit = offline_limits.limit_blocking_debit(record, tap.amount_minor, settlement, terms.limits, is_cash=is_cash)
        if is_cash and _needs_check_after_event(tap, settlement):
            limit = Limit.CEILING
    if limit is None:
        return None
    if response is not None and response.verdict is not CheckVerdict.ALLOWED:
        text = decline_text.check_refused(tap.operation, response.verdict)
        return TapRefusal(DeclineReason.CHECK_REFUSED, text.staff, text.attendee)
    return _require_online_check(tap, settlement, CheckRequest(current.card, record_hash(current.encode()), limit))


def _limit_blocking_last_part(
    tap: TapRequest, first: WristbandRecord, settlement: SettlementStatus, terms: VenueTerms
) -> Limit | None:
    """Return the limit that a split sale would have exceeded by its last tap, if nothing is settled meanwhile."""
    taps, later = tap.later_taps, tap.later_minor
    last = replace(
        first, seq=first.seq + taps, balance=first.balance - later, offline_spent=first.offline_spent + later
    )
    recent, unsettled = settlement.recent_taps + taps, settlement.unsettled_taps + taps
    by_then = replace(settlement, recent_taps=recent, unsettled_taps=unsettled)
    return offline_limits.limit_blocking_debit(last, tap.total_minor, by_then, terms.limits, is_cash=False)


def _needs_check_after_event(tap: TapRequest, settlement: SettlementStatus) -> bool:
    return not (tap.is_overridden and settlement.is_unanswerable) and settlement.may_be_paid_by_bank()


def _check_reissue(tap: TapRequest, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    """Require an approval to move more than the ceiling, because the old wristband may have spent it elsewhere.

    A metered till never learns of such sales, so it asks for any amount.
    """
    if (old := decode_record(tap.about).card) == presented.card:
        return None
    if presented.settlement.has_other_history or (
        presented.settlement.may_be_forged and not _is_within_account(presented)
    ):
        advice = _("Use a new wristband instead: this one shows more than its account has.")
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, advice, _("One moment, please."))
    settlement, response = presented.replaced, presented.replaced.response
    checks_any_amount = settlement.omits_sales or _needs_check_after_event(tap, settlement)
    if tap.amount_minor <= terms.limits.ceiling_minor and not checks_any_amount:
        return None
    if response is None:
        return _require_online_check(tap, settlement, CheckRequest(old, record_hash(tap.about), Limit.CEILING))
    if response.verdict in {CheckVerdict.HELD, CheckVerdict.NOT_COUNTED}:
        return None  # Only a service that knows no approvals says so, and these are the wristbands to replace.
    if response.verdict is CheckVerdict.ALLOWED:
        return _check_approved_amount(tap, response.allowed_minor, settlement, terms)
    text = decline_text.check_refused(tap.operation, response.verdict)
    return TapRefusal(DeclineReason.CHECK_REFUSED, text.staff, text.attendee)


def _check_approved_amount(
    tap: TapRequest, approved_minor: int, settlement: SettlementStatus, terms: VenueTerms
) -> TapRefusal | None:
    if tap.amount_minor <= approved_minor:
        return None
    if settlement.reserved_minor:
        text = decline_text.reserved_elsewhere(terms.currency.format(settlement.reserved_minor))
    else:
        text = decline_text.above_ledger_balance(
            tap.operation, terms.currency.format(approved_minor), omits_sales=settlement.omits_sales
        )
    return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text.staff, text.attendee, detail=text.detail)


def _can_check_online(current: WristbandRecord, settlement: SettlementStatus) -> bool:
    """Return True if a later online check would be answered: the service is reachable and knows the whole balance.

    A first record counts as known, because its entry may still be in transit to this device.
    """
    usable_minor = current.balance - settlement.deducted_minor
    is_known = settlement.account_minor is None or settlement.account_minor >= usable_minor or current.seq == FIRST_SEQ
    return is_known and not settlement.is_offline and (settlement.response is None or _is_confirmed(settlement))


def _require_online_check(tap: TapRequest, settlement: SettlementStatus, request: CheckRequest) -> TapRefusal:
    reason, text = (
        DeclineReason.CHECK_UNANSWERED,
        decline_text.check_unanswered(tap.operation, request.limit, settlement),
    )
    known_minor = settlement.account_minor or 0
    if settlement.is_reachable and settlement.check_state in {OnlineCheckState.NOT_YET, OnlineCheckState.WAITING}:
        reason, text = DeclineReason.CHECK_NEEDED, decline_text.check_pending(tap.operation, request.limit)
    elif tap.operation in {Operation.PAYOUT, Operation.REISSUE} and _needs_check_after_event(tap, settlement):
        text = text if tap.is_top_up_void else decline_text.UNCHECKED_AFTER_EVENT
    elif tap.operation is Operation.SALE and settlement.may_be_forged and tap.amount_minor > known_minor:
        reason, text = DeclineReason.UNVOUCHED, decline_text.UNCONFIRMED_BALANCE
    new_request = request if settlement.check_state is OnlineCheckState.NOT_YET else None
    return TapRefusal(reason, text.staff, text.attendee, check=new_request)


def describe_tap(tap: TapRef, currency: Currency, name_of: Callable[[bytes], str]) -> str:
    """Describe a tap by its amount, its device and its position in that device's log."""
    return f"{currency.format(tap.amount_minor)} at {name_of(tap.log_id)} (entry {tap.seq})"


def _refusal_for(reason: DeclineReason, error: Exception, attendee: str = "") -> TapRefusal:
    text = capitalise(message_of(error))
    return TapRefusal(reason, text, attendee or text, charge_status="")
