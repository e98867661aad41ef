"""What staff and guest read where an order is above a cap, or waits for the settlement service. Pure.

People call that service the venue's office: it is who can help. "Nothing was charged." follows each text for staff.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.core.offline_limits import Caps, Limit
from mesh.core.online_check import CheckVerdict
from mesh.views.wristbands.caps import TillCap, TillTotals
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus

GO_TO_TILL: Final = "This wristband needs a check. The staff of a till can help you."


@dataclass(frozen=True, slots=True)
class DeclineText:
    """A text for the staff of a reader and one for its guest."""

    staff: str
    attendee: str


# --- Caps of a till ---------------------------------------------------------------------------------------------

_OPTIONS: Final = {
    TillCap.TOP_UP: "--top-up-cap",
    TillCap.PAYOUT: "--payout-cap",
    TillCap.TILL_TOP_UPS: "--till-top-ups",
    TillCap.TILL_PAYOUTS: "--till-payouts",
}


def above_cap(
    cap: TillCap, operation: Operation, amount_minor: int, before: TillTotals, caps: Caps, currency: Currency
) -> DeclineText:
    """`before` is what this till signed in the period."""
    most_minor: int = getattr(caps, cap.value)
    left_minor = max(0, most_minor - getattr(before, cap.value))
    most, left, asked = (currency.format(minor) for minor in (most_minor, left_minor, amount_minor))
    office = f"The venue's office can raise that with 'tapmesh venue limits {_OPTIONS[cap]}'."
    match cap:
        case TillCap.TOP_UP:
            # An account is moved as a whole.
            do = "send the guest to the venue's office" if operation is Operation.REISSUE else "ring it up in parts"
            return DeclineText(
                f"A till puts at most {most} on a wristband in one tap, and this is {asked}: {do}. {office}",
                f"A till puts at most {most} on a wristband at once.",
            )
        case TillCap.PAYOUT:
            return DeclineText(
                f"A till pays out at most {most} in one tap, and this wristband has {asked}. Hand nothing out, and "
                f"send the guest to the venue's office. {office}",
                f"A till pays out at most {most}. Please ask at the venue's office.",
            )
        case TillCap.TILL_TOP_UPS:
            return DeclineText(
                f"One till puts at most {most} on wristbands in a period, and this one has {left} left. Take no more "
                f"money than that, and send the guest to another till. {office}",
                "This till cannot top up that much any more. Please go to another till.",
            )
        case TillCap.TILL_PAYOUTS:
            return DeclineText(
                f"One till pays out at most {most} in a period, and this one has {left} left. Hand nothing out, and "
                f"send the guest to another till. {office}",
                "This till cannot pay out that much any more. Please go to another till.",
            )


# --- Questions to the settlement service ------------------------------------------------------------------------

_LIMITS: Final[Mapping[Limit, str]] = {
    Limit.CEILING: "This wristband has spent as much as it may without the venue's office",
    Limit.TAPS: "This wristband was used as often as it may be without the venue's office",
    Limit.PERIOD: "The venue's office has not heard of this wristband for too long",
    Limit.VELOCITY: "This wristband was used many times within a few minutes",
}
_CEILINGS: Final[Mapping[Operation, str]] = {
    Operation.TOP_UP: "This wristband has more on it than it may spend without the venue's office",
    Operation.PAYOUT: "This wristband has more on it than this till may pay out without the venue's office",
}
"""The first limit, where it is not a sale."""


_VERDICTS: Final[Mapping[CheckVerdict, str]] = {
    CheckVerdict.HELD: "one state of this wristband was spent twice",
    CheckVerdict.SPENT: "this wristband was used since: it is a copy, or was put back to an older state",
    CheckVerdict.OVERDRAWN: "more was spent with this wristband than was ever put on it",
    CheckVerdict.NOT_COUNTED: "the last tap on this wristband does not count",
}


@dataclass(frozen=True, slots=True)
class _Unanswered:
    """What staff can do without an answer, and what the guest reads."""

    staff: str
    attendee: str
    unknown: str
    """For staff, where the service has the question and cannot say."""


_SALE: Final = _Unanswered(
    staff="Try again when the network is back, or take another payment.",
    attendee="Your wristband needs a check, and there is no network for it here. Please pay in another way, or at a "
    "bar that has a network.",
    unknown="Take another payment, and send the guest to the venue's office.",
)
_UNANSWERED: Final[Mapping[Operation, _Unanswered]] = {
    Operation.TOP_UP: _Unanswered(
        staff="What is topped up now could not be spent here, so take no money. Top it up at a till that has a "
        "network, or here when the network is back.",
        attendee="Your wristband was not topped up: without a network you could not spend it here. Please keep your "
        "money.",
        unknown="What is topped up now could not be spent, so take no money, and send the guest to the venue's office.",
    ),
    Operation.PAYOUT: _Unanswered(
        staff="Hand nothing out. Hold the wristband here again when the network is back, or send the guest to the "
        "venue's office.",
        attendee="Your wristband needs a check before it is paid out, and there is no network for it here. Please come "
        "back later, or ask at the venue's office.",
        unknown="Hand nothing out, and send the guest to the venue's office.",
    ),
}


def check_pending(operation: Operation, limit: Limit) -> DeclineText:
    """The service is asked now, or was a moment ago."""
    return DeclineText(
        f"{_limit_text(operation, limit)}, so the office is asked: hold the same wristband again in a moment.",
        "One moment, please: your wristband is being checked.",
    )


def check_unanswered(operation: Operation, limit: Limit, backing: SettlementStatus) -> DeclineText:
    """No answer has come, or can come."""
    do = _UNANSWERED.get(operation, _SALE)
    if backing.check_state is OnlineCheckState.UNKNOWN_THERE:
        return DeclineText(
            f"{_limit_text(operation, limit)}, and the office has not heard of all that was done with it: a till or a bar "
            f"is missing. {do.unknown}",
            "The venue's office has not heard of all that was done with your wristband. Please ask there.",
        )
    reason = "the office has not answered" if backing.is_reachable else "the office cannot be reached now"
    return DeclineText(f"{_limit_text(operation, limit)}, and {reason}. {do.staff}", do.attendee)


def check_refused(operation: Operation, verdict: CheckVerdict) -> DeclineText:
    """The service has answered, and not with a yes."""
    do = "send the guest to the till" if operation is Operation.SALE else "take no money and hand nothing out"
    return DeclineText(f"The venue's office says no: {_VERDICTS[verdict]}. Do not serve; {do}.", GO_TO_TILL)


def above_ledger_balance(operation: Operation, has: str) -> DeclineText:
    """The service has allowed less than the order; `has` is the amount, for people."""
    books = f"The venue's books have {has} for"
    if operation is Operation.PAYOUT:
        return DeclineText(
            f"{books} this wristband, less than is on it. Hand nothing out, and send the guest to the venue's office.",
            f"{books} your wristband, less than is on it. Please ask at the venue's office.",
        )
    return DeclineText(
        f"{books} this wristband, less than this order: a smaller one, or the till.",
        f"{books} your wristband. If that is wrong, please ask at the till.",
    )


def _limit_text(operation: Operation, limit: Limit) -> str:
    return _CEILINGS.get(operation, _LIMITS[limit]) if limit is Limit.CEILING else _LIMITS[limit]
