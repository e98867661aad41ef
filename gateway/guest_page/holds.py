"""Tells a guest why a claim is held back, and what to do about it. No I/O."""

from typing import Final

from gateway.guest_page.claims import WristbandClaims
from mesh.messages import _
from mesh.office.payouts.holds import BEYOND_BALANCE, ClaimHold
from mesh.payments.views.payable import Hold

_UNCONFIRMED: Final = _(
    "A transaction of this wristband has not been confirmed yet. You need not claim again. If this is still shown in "
    "two weeks, contact the organiser."
)
_OTHER: Final = _("The organiser has to check it first. You need not claim again. Contact the organiser if in doubt.")
_ADVICE: Final[dict[str, str]] = {
    Hold.MISSING_TAPS: _UNCONFIRMED,
    Hold.RESERVED: _UNCONFIRMED,
    ClaimHold.UNKNOWN_WRISTBAND: _UNCONFIRMED,
    ClaimHold.UNFINISHED_TOP_UP: _UNCONFIRMED,
    ClaimHold.COMPETING: _("There are claims for different accounts. Contact the organiser, and keep your wristband."),
    ClaimHold.EXPIRED: _("It expired before it was claimed. Contact the organiser."),
    ClaimHold.NAME_NOT_LATIN: _("Claim again, with the account holder's name in Latin letters, as the bank spells it."),
    ClaimHold.INVALID_ACCOUNT: _("The account number is not valid. Check your bank details and claim again."),
}
_ABOUT_DETAILS: Final = frozenset({ClaimHold.NAME_NOT_LATIN, ClaimHold.INVALID_ACCOUNT})
_FROM_LEDGER: Final = frozenset(
    {Hold.BLOCKED, Hold.DOUBLE_REISSUE, Hold.MISSING_TAPS, ClaimHold.REPLACED_WRISTBAND, ClaimHold.UNDECIDED_CHARGE}
)
"""The page finds these itself, so it also knows when they end."""


def find_holds(claims: WristbandClaims) -> dict[str, int]:
    """Return the amount that is held back, by reason, unless another notice explains it."""
    statement, newest_ms = claims.statement, max((claim.time_ms for claim in claims.stored), default=0)
    holds = {
        hold.reason: hold.amount_minor
        for hold in claims.holds
        if hold.reason not in _FROM_LEDGER
        and (statement.may_be_owed or hold.reason in BEYOND_BALANCE)
        and not (hold.reason in _ABOUT_DETAILS and newest_ms > hold.claimed_ms)
    }
    if statement.has_gaps and statement.own_minor and (claims.open or claims.holds):
        holds[Hold.MISSING_TAPS] = statement.own_minor
    if statement.has_cancelled_credit and statement.own_minor:
        holds[Hold.DUPLICATE_CREDIT] = statement.own_minor
    return holds


def advise_on(reason: str) -> str:
    return _ADVICE.get(reason, _OTHER)


def will_be_paid(claims: WristbandClaims) -> bool:
    """Return True if nothing is known that would keep the balance out of the next run."""
    statement = claims.statement
    is_doubtful = statement.is_blocked or statement.is_replaced or claims.are_competing
    return not is_doubtful and find_holds(claims).keys() <= BEYOND_BALANCE
