"""Whether a tap needs an online check, and what the response allows (spec/check.md, "When a check is required").

A cash payout or a replacement always needs one, because another till may have paid out or moved the same balance, and
the guest may have spent it. The manager's PIN stands in for a check that the ledger cannot answer, but lifts no limit.

The limits themselves are in :mod:`reader.wristbands.offline_limits`.
"""

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.device.connection import Connection
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckVerdict
from mesh.values import replace
from reader.card import FIRST_SEQ
from reader.orders.operations import TOP_UPS
from reader.wristbands import decline_text, offline_limits
from reader.wristbands.offline_limits import CheckCause, Doubt, OnlineCheckState, SettlementStatus
from reader.wristbands.order_checks import TapRequest
from reader.wristbands.presented import PresentedWristband
from reader.wristbands.refusal import DeclineReason, TapRefusal
from reader.wristbands.terms import VenueTerms

OUTAGES: Final = frozenset({Connection.NO_LEDGER, Connection.NO_NETWORK})


def check_offline_limits(
    tap: TapRequest, record: WristbandRecord, presented: PresentedWristband, terms: VenueTerms
) -> TapRefusal | None:
    """Return None if the tap may write `record`, because it is within the offline limits or was approved.

    Otherwise return the decline, with any online check to send. The tap is authorised again after the response.
    """
    settlement = presented.settlement
    current = presented.record
    if settlement.presumed_verdict is not None and (current is None or tap.operation is Operation.REISSUE):
        # No check could clear these: a blank chip has no record to ask about, and the service allows every reissue.
        return _outdated(tap, settlement.presumed_verdict)
    if tap.operation is Operation.REISSUE:
        return _check_reissue(tap, presented, terms)
    if current is None:
        return _check_first_credit(tap, record, settlement, terms)

    response = settlement.response
    if response is not None and response.verdict is CheckVerdict.ALLOWED:
        if tap.operation in CREDITS:
            return None
        approved_minor = offline_limits.approved_minor(response, current.balance, settlement)
        return _check_approved_amount(tap, approved_minor, settlement, terms)

    cause = _find_check_cause(tap, current, record, settlement, terms)
    if cause is None:
        return None
    if response is not None:
        return _refused_by_service(tap, response.verdict)
    return _require_online_check(tap, settlement, current.encode(), cause, terms)


def _check_first_credit(
    tap: TapRequest, record: WristbandRecord, settlement: SettlementStatus, terms: VenueTerms
) -> TapRefusal | None:
    """Decline a blank wristband's top-up if the limits allow nothing offline. It has no record to ask about."""
    if tap.operation not in TOP_UPS or not tap.amount_minor or settlement.connection not in OUTAGES:
        return None
    cause = offline_limits.limit_blocking_top_up(record, tap.amount_minor, settlement, terms.limits)
    if cause is None:
        return None
    text = decline_text.check_unanswered(Operation.TOP_UP, cause, settlement)
    return TapRefusal(DeclineReason.CHECK_UNANSWERED, text.staff, text.attendee, cause=cause)


def _find_check_cause(
    tap: TapRequest, current: WristbandRecord, record: WristbandRecord, settlement: SettlementStatus, terms: VenueTerms
) -> CheckCause | None:
    """Return what keeps a tap without an approval from replacing `current` by `record`."""
    if settlement.presumed_verdict is not None:  # Even a credit would fork the history, and block the original.
        return Doubt.OUTDATED
    if tap.operation is Operation.TOP_UP:
        # A till takes no money that the guest could not spend, either after an online check or offline.
        if _can_check_online(current, settlement):
            return None
        return offline_limits.limit_blocking_top_up(record, tap.amount_minor, settlement, terms.limits)
    if tap.operation in CREDITS:
        return None
    if tap.later_minor:
        return _limit_blocking_last_part(tap, record, settlement, terms)
    is_cash = tap.operation is Operation.PAYOUT
    cause = offline_limits.limit_blocking_debit(record, tap.amount_minor, settlement, terms.limits, is_cash=is_cash)
    if cause is not None or not is_cash:
        return cause
    if tap.is_top_up_void:  # It returns what this till has just taken, unless the office may have done so by bank.
        return Doubt.BALANCE if settlement.may_be_paid_by_bank() else None
    return Doubt.UNAPPROVED if _needs_approval(tap, settlement) else None


def _can_check_online(current: WristbandRecord, settlement: SettlementStatus) -> bool:
    """Return True if a later online check would be answered: the service is reachable and knows the whole balance."""
    if settlement.is_offline:
        return False
    # A peer is no path to the ledger. But where couriers come, they renew the limits and so free the top-up.
    if settlement.connection not in {Connection.ONLINE, Connection.COURIER}:
        return False
    was_refused = settlement.response is not None and not settlement.is_approved
    if was_refused and not settlement.settled:
        return False
    if current.seq == FIRST_SEQ:  # Its entry may still be in transit to this device.
        return True
    usable_minor = current.balance - settlement.deducted_minor
    return settlement.account_minor is None or settlement.account_minor >= usable_minor


def _limit_blocking_last_part(
    tap: TapRequest, first: WristbandRecord, settlement: SettlementStatus, terms: VenueTerms
) -> CheckCause | None:
    """Return the limit that a split sale would have exceeded by its last tap, if nothing is settled meanwhile."""
    last = replace(
        first,
        seq=first.seq + tap.later_taps,
        balance=first.balance - tap.later_minor,
        offline_spent=first.offline_spent + tap.later_minor,
    )
    by_then = replace(
        settlement,
        recent_taps=settlement.recent_taps + tap.later_taps,
        unsettled_taps=settlement.unsettled_taps + tap.later_taps,
    )
    return offline_limits.limit_blocking_debit(last, tap.total_minor, by_then, terms.limits, is_cash=False)


def _needs_approval(tap: TapRequest, settlement: SettlementStatus) -> bool:
    """Return True if a cash payout or a replacement needs an online check, whatever its amount."""
    # A manager's override never skips a check that the service can answer.
    if tap.is_overridden and settlement.is_unanswerable:
        return False
    return settlement.guards_balance


def _check_reissue(tap: TapRequest, presented: PresentedWristband, terms: VenueTerms) -> TapRefusal | None:
    """Check the move of an old wristband's account to the presented one. Any online check is about the old one."""
    old_card = decode_record(tap.about).card
    if old_card == presented.card:  # A balance sync posts nothing (spec/money.md, "Replacements").
        return None
    may_show_forged_money = presented.settlement.may_be_forged and not presented.is_within_account
    if presented.settlement.has_other_history or may_show_forged_money:
        advice = _("Use a new wristband instead: this one shows more than its account has.")
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, advice, _("One moment, please."))
    # Anybody in the queue may tap next. Even an empty wristband may be a guest's who has come to top it up.
    if presented.record is not None and not presented.settlement.inherits_from(old_card):
        advice = _("Start the replacement again, with a new wristband: this one is already in use.")
        attendee, status = _("This wristband is already in use. It was not changed."), _("Nothing was changed.")
        return TapRefusal(DeclineReason.ISSUED_ALREADY, advice, attendee, charge_status=status)

    old_status = presented.replaced
    if not _needs_approval(tap, old_status):
        return None
    response = old_status.response
    if response is None:
        return _require_online_check(tap, old_status, tap.about, Doubt.UNAPPROVED, terms)
    if response.verdict is CheckVerdict.ALLOWED:
        return _check_approved_amount(tap, response.allowed_minor, old_status, terms)
    return _refused_by_service(tap, response.verdict)


def _check_approved_amount(
    tap: TapRequest, approved_minor: int, settlement: SettlementStatus, terms: VenueTerms
) -> TapRefusal | None:
    if tap.amount_minor <= approved_minor:
        return None
    if settlement.reserved_minor:
        text = decline_text.reserved_elsewhere(terms.currency.format(settlement.reserved_minor))
    elif tap.operation is Operation.REISSUE and not approved_minor:
        text = decline_text.NOTHING_TO_MOVE
    else:
        text = decline_text.above_ledger_balance(tap.operation, terms.currency.format(approved_minor))
    return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text.staff, text.attendee, detail=text.detail)


def _refused_by_service(tap: TapRequest, verdict: CheckVerdict) -> TapRefusal:
    text = decline_text.check_refused(tap.operation, verdict)
    return TapRefusal(DeclineReason.CHECK_REFUSED, text.staff, text.attendee)


def _outdated(tap: TapRequest, presumed_verdict: CheckVerdict) -> TapRefusal:
    """Decline on the strength of a standing update. It is no proof, so the reason is the missing check."""
    text = decline_text.check_refused(tap.operation, presumed_verdict)
    detail = "the ledger's latest update says that this record is outdated"
    return TapRefusal(DeclineReason.CHECK_UNANSWERED, text.staff, text.attendee, detail=detail, cause=Doubt.OUTDATED)


def _require_online_check(
    tap: TapRequest, settlement: SettlementStatus, record: bytes, cause: CheckCause, terms: VenueTerms
) -> TapRefusal:
    """Decline a tap that lacks a response about `record`. Ask once, even if the service seems unreachable."""
    limit = cause if isinstance(cause, Limit) else Limit.CEILING  # A request has no value for a doubt.
    request = CheckRequest(decode_record(record).card, record_hash(record), limit)
    new_request = request if settlement.check_state is OnlineCheckState.NOT_YET else None

    def decline(reason: DeclineReason, text: decline_text.DeclineText) -> TapRefusal:
        return TapRefusal(reason, text.staff, text.attendee, check=new_request, cause=cause)

    is_pending = settlement.check_state in {OnlineCheckState.NOT_YET, OnlineCheckState.WAITING}
    # A debit waits even in an outage: a takeover may answer it, and its timeout can waive a check (`is_offline`).
    # A tap that lacks only the manager's PIN does not, because it waits once it has that.
    lacks_pin = cause is Doubt.UNAPPROVED and not tap.is_overridden
    is_hopeless = (tap.operation is Operation.TOP_UP or lacks_pin) and settlement.connection in OUTAGES
    if is_pending and settlement.is_reachable and not is_hopeless:
        return decline(DeclineReason.CHECK_NEEDED, decline_text.check_pending(tap.operation, cause))

    if settlement.presumed_verdict is not None:
        return replace(_outdated(tap, settlement.presumed_verdict), check=new_request)

    if cause is Doubt.UNAPPROVED:
        return decline(DeclineReason.CHECK_UNANSWERED, decline_text.ask_for_pin(tap.operation, request.card))

    is_payout = tap.operation is Operation.PAYOUT and not tap.is_top_up_void
    if is_payout and cause is Limit.CEILING and settlement.is_offline:
        ceiling = terms.currency.format(terms.limits.ceiling_minor)
        return decline(DeclineReason.CHECK_UNANSWERED, decline_text.payout_above_ceiling(ceiling))

    is_above_account = tap.amount_minor > (settlement.account_minor or 0)
    if tap.operation is Operation.SALE and settlement.may_be_forged and is_above_account:
        return decline(DeclineReason.UNVOUCHED, decline_text.UNCONFIRMED_BALANCE)

    unanswered = decline_text.check_unanswered(tap.operation, cause, settlement)
    return decline(DeclineReason.CHECK_UNANSWERED, unanswered)
