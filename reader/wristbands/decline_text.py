"""Decline messages for till caps and online checks. They call the settlement service "the venue's office"."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, assert_never

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.core.offline_limits import Caps, Limit
from mesh.core.online_check import CheckVerdict
from mesh.messages import _, sentences
from mesh.views.wristbands.caps import TillCap, TillTotals
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus

GO_TO_TILL: Final = _("This wristband needs a check. The staff of a till can help you.")


@dataclass(frozen=True, slots=True)
class DeclineText:
    staff: str
    attendee: str


_OPTIONS: Final = {
    TillCap.TOP_UP: "--top-up-cap",
    TillCap.PAYOUT: "--payout-cap",
    TillCap.TILL_TOP_UPS: "--till-top-ups",
    TillCap.TILL_PAYOUTS: "--till-payouts",
}


def above_cap(
    cap: TillCap, operation: Operation, amount_minor: int, totals: TillTotals, caps: Caps, currency: Currency
) -> DeclineText:
    """Explain an exceeded till cap. `totals` are the till's totals for the period, before this tap."""
    match cap:
        case TillCap.TOP_UP:
            staff = _("A till puts at most {cap} on a wristband in one tap, and this is {amount}: ring it up in parts.")
            if operation is Operation.REISSUE:  # An account cannot be moved in parts.
                staff = _(
                    "A till puts at most {cap} on a wristband in one tap, and this is {amount}: send the guest to the "
                    "venue's office."
                )
            attendee = _("A till puts at most {cap} on a wristband at once.")
        case TillCap.PAYOUT:
            staff = _(
                "A till pays out at most {cap} in one tap, and this wristband has {amount}. Hand nothing out, and send "
                "the guest to the venue's office."
            )
            attendee = _("A till pays out at most {cap}. Please ask at the venue's office.")
        case TillCap.TILL_TOP_UPS:
            staff = _(
                "One till puts at most {cap} on wristbands in a period, and this one has {remaining} left. Take no "
                "more money than that, and send the guest to another till."
            )
            attendee = _("This till cannot top up that much any more. Please go to another till.")
        case TillCap.TILL_PAYOUTS:
            staff = _(
                "One till pays out at most {cap} in a period, and this one has {remaining} left. Hand nothing out, and "
                "send the guest to another till."
            )
            attendee = _("This till cannot pay out that much any more. Please go to another till.")
        case _:
            assert_never(cap)
    cap_minor: int = getattr(caps, cap.value)
    amounts = {"cap": cap_minor, "amount": amount_minor, "remaining": max(0, cap_minor - getattr(totals, cap.value))}
    values = {name: currency.format(minor) for name, minor in amounts.items()}
    remedy = _("The venue's office can raise that with 'tapmesh venue limits {option}'.").format(option=_OPTIONS[cap])
    return DeclineText(sentences(staff.format(**values), remedy), attendee.format(**values))


_LIMITS: Final[Mapping[Limit, str]] = {
    Limit.CEILING: _("This wristband has spent as much as it may without the venue's office"),
    Limit.TAPS: _("This wristband was used as often as it may be without the venue's office"),
    Limit.PERIOD: _("The venue's office has not heard of this wristband for too long"),
    Limit.VELOCITY: _("This wristband was used many times within a few minutes"),
}
_CEILINGS: Final[Mapping[Operation, str]] = {
    Operation.TOP_UP: _("This wristband has more on it than it may spend without the venue's office"),
    Operation.PAYOUT: _("This wristband has more on it than this till may pay out without the venue's office"),
    Operation.REISSUE: _("The old wristband has more on it than this till may move without the venue's office"),
}
"""Variants of the `Limit.CEILING` text for operations other than a sale."""


_VERDICTS: Final[Mapping[CheckVerdict, str]] = {
    CheckVerdict.HELD: _("The venue's office says no: one state of this wristband was spent twice."),
    CheckVerdict.SPENT: _(
        "The venue's office says no: this wristband was used since: it is a copy, or was put back to an older state."
    ),
    CheckVerdict.OVERDRAWN: _(
        "The venue's office says no: more was spent with this wristband than was ever put on it."
    ),
    CheckVerdict.NOT_COUNTED: _("The venue's office says no: the last tap on this wristband does not count."),
}


@dataclass(frozen=True, slots=True)
class _OfflineAdvice:
    staff: str
    attendee: str
    unknown: str
    """Replaces `staff` if the service received the check but lacks the entries to decide it."""


_SALE: Final = _OfflineAdvice(
    staff=_("Try again when the network is back, or take another payment."),
    attendee=_(
        "Your wristband needs a check, and there is no network for it here. Please pay in another way, or at a bar "
        "that has a network."
    ),
    unknown=_("Take another payment, and send the guest to the venue's office."),
)
_UNANSWERED: Final[Mapping[Operation, _OfflineAdvice]] = {
    Operation.TOP_UP: _OfflineAdvice(
        staff=_(
            "What is topped up now could not be spent here, so take no money. Top it up at a till that has a network, "
            "or here when the network is back."
        ),
        attendee=_(
            "Your wristband was not topped up: without a network you could not spend it here. Please keep your money."
        ),
        unknown=_(
            "What is topped up now could not be spent, so take no money, and send the guest to the venue's office."
        ),
    ),
    Operation.PAYOUT: _OfflineAdvice(
        staff=_(
            "Hand nothing out. Hold the wristband here again when the network is back, or send the guest to the "
            "venue's office."
        ),
        attendee=_(
            "Your wristband needs a check before it is paid out, and there is no network for it here. Please come back "
            "later, or ask at the venue's office."
        ),
        unknown=_("Hand nothing out, and send the guest to the venue's office."),
    ),
    Operation.REISSUE: _OfflineAdvice(
        staff=_("Reissue it at a till that is online, or here when the network is back."),
        attendee=_("Your balance cannot be moved while this till is offline. Please go to another till."),
        unknown=_("Send the guest to the venue's office."),
    ),
}


def check_pending(operation: Operation, limit: Limit) -> DeclineText:
    return DeclineText(
        _("{limit}, so the office is asked: hold the same wristband again in a moment.").format(
            limit=_limit_text(operation, limit)
        ),
        _("One moment, please: your wristband is being checked."),
    )


def check_unanswered(operation: Operation, limit: Limit, settlement: SettlementStatus) -> DeclineText:
    advice = _UNANSWERED.get(operation, _SALE)
    action, attendee = advice.staff, advice.attendee
    if settlement.check_state is OnlineCheckState.UNKNOWN_THERE:
        problem = _("{limit}, and the office has not heard of all that was done with it: a till or a bar is missing.")
        action = advice.unknown
        attendee = _("The venue's office has not heard of all that was done with your wristband. Please ask there.")
    elif settlement.is_reachable:
        problem = _("{limit}, and the office has not answered.")
    else:
        problem = _("{limit}, and the office cannot be reached now.")
    reserved = _("Money on it is reserved for an order at another reader.") if settlement.reserved_minor else ""
    return DeclineText(sentences(problem.format(limit=_limit_text(operation, limit)), reserved, action), attendee)


def check_refused(operation: Operation, verdict: CheckVerdict) -> DeclineText:
    if operation is Operation.SALE:
        return DeclineText(sentences(_VERDICTS[verdict], _("Do not serve; send the guest to the till.")), GO_TO_TILL)
    action = _("Do not serve; take no money and hand nothing out.")
    return DeclineText(sentences(_VERDICTS[verdict], action), GO_TO_TILL)


def above_ledger_balance(operation: Operation, balance: str) -> DeclineText:
    """Explain that the service approved only `balance`, which is less than the tap's amount."""
    if operation is Operation.REISSUE:
        staff = _("The ledger has only {balance} for the old wristband. Let this till sync, then reissue again.")
        attendee = _("The venue's ledger has {balance} for your wristband. One moment, please.")
    elif operation is Operation.PAYOUT:
        staff = _(
            "The venue's books have {balance} for this wristband, less than is on it. Hand nothing out, and send the "
            "guest to the venue's office."
        )
        attendee = _(
            "The venue's books have {balance} for your wristband, less than is on it. Please ask at the venue's office."
        )
    else:
        staff = _(
            "The venue's books have {balance} for this wristband, less than this order: take a smaller order, or send "
            "the guest to the till."
        )
        attendee = _("The venue's books have {balance} for your wristband. If that is wrong, please ask at the till.")
    return DeclineText(staff.format(balance=balance), attendee.format(balance=balance))


def reserved_elsewhere(reserved: str) -> DeclineText:
    staff = _(
        "{amount} of this wristband's balance is reserved for an unfinished order. Try again once that order is "
        "cancelled, or ask a manager: see 'tapmesh venue approvals'."
    )
    attendee = _("{amount} of your balance is reserved for an unfinished order. Please ask at the venue's office.")
    return DeclineText(staff.format(amount=reserved), attendee.format(amount=reserved))


def _limit_text(operation: Operation, limit: Limit) -> str:
    return _CEILINGS.get(operation, _LIMITS[limit]) if limit is Limit.CEILING else _LIMITS[limit]
