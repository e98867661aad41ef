"""Decline messages for till caps and online checks. Staff are told what to do, and then one reason."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, assert_never

from mesh.core.kinds import Operation
from mesh.messages import _, sentences
from mesh.payments.device.connection import Connection
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import Caps, Limit
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.wristbands.caps import TillCap, TillTotals
from mesh.payments.views.wristbands.number import wristband_number
from reader.wristbands.offline_limits import CheckCause, Doubt, OnlineCheckState, SettlementStatus

GO_TO_TILL: Final = _("Please take your wristband to a till for help.").vary(at_till="One moment, please.")


@dataclass(frozen=True, slots=True)
class DeclineText:
    staff: str
    attendee: str
    detail: str = ""
    """Advice for the operator, which only the log shows."""


_OPTIONS: Final = {
    TillCap.TOP_UP: "--top-up-cap",
    TillCap.PAYOUT: "--payout-cap",
    TillCap.TILL_TOP_UPS: "--till-top-ups",
    TillCap.TILL_PAYOUTS: "--till-payouts",
    TillCap.BAR_RETURNS: "--bar-returns",
}


def above_cap(
    cap: TillCap, operation: Operation, amount_minor: int, totals: TillTotals, caps: Caps, currency: Currency
) -> DeclineText:
    """Explain an exceeded till cap. `totals` are the till's totals for the period, before this tap."""
    match cap:
        case TillCap.TOP_UP:
            staff = _("Enter a smaller amount: {amount} is above the top-up limit of {cap}.")
            if operation is Operation.REISSUE:  # An account cannot be moved in parts.
                staff = _("Send the guest to the office: {amount} is above the top-up limit of {cap}.")
            attendee = _("The top-up limit is {cap}.")
        case TillCap.PAYOUT:
            staff = _("Do not pay out. Send the guest to the office: {amount} is above the payout limit of {cap}.")
            if not caps.payout_minor:
                staff = _("Send the guest to the office. Payouts are switched off.")
            attendee = _("The payout limit is {cap}. Please ask at the office.")
        case TillCap.TILL_TOP_UPS:
            staff = _("Send the guest to another till: this one has {remaining} left of its {cap} top-up limit.")
            attendee = _("This till has reached its top-up limit. Please go to another till.")
        case TillCap.TILL_PAYOUTS:
            staff = _(
                "Do not pay out. Send the guest to another till: this one has {remaining} left of its {cap} payout "
                "limit."
            ).vary(
                for_void="Send the guest to the office: this till has {remaining} left of its {cap} limit for payouts "
                "and voids."
            )
            attendee = _("This till has reached its payout limit. Please go to another till.").vary(
                for_void="Please ask at the office."
            )
        case TillCap.BAR_RETURNS:
            staff = _("Use another register: this one has {remaining} left of its {cap} limit for deposits.")
            attendee = _("Please return your deposit at another bar, or at a till.")
        case _:
            assert_never(cap)
    cap_minor: int = getattr(caps, cap.value)
    amounts = {"cap": cap_minor, "amount": amount_minor, "remaining": max(0, cap_minor - getattr(totals, cap.value))}
    values = {name: currency.format(minor) for name, minor in amounts.items()}
    remedy = f"the office can raise the limit with 'tapmesh venue limits {_OPTIONS[cap]}'"
    return DeclineText(staff.format(**values), attendee.format(**values), remedy)


def above_credit_cap(cap_minor: int, currency: Currency) -> DeclineText:
    staff = _("Send the guest to the office. A credit without receipt is limited to {cap}.")
    if not cap_minor:
        staff = _("Send the guest to the office. Credits without receipt are switched off.")
    return DeclineText(staff.format(cap=currency.format(cap_minor)), _("Please ask at the office."))


def void_above_cap(cap: str) -> DeclineText:
    staff = _("Correct the amount in steps of at most {cap}, which is the payout limit.")
    return DeclineText(staff.format(cap=cap), _("One moment, please."))


_CAUSES: Final[Mapping[CheckCause, str]] = {
    Limit.CEILING: _("This wristband has reached its offline spending limit"),
    Limit.TAPS: _("This wristband has reached its limit of offline payments"),
    Limit.PERIOD: _("This wristband has been offline for too long"),
    Limit.VELOCITY: _("This wristband was used too often in a few minutes"),
    Doubt.BLOCKED: _("This wristband was reported as copied or replaced"),
    Doubt.OUTDATED: _("This wristband may be out of date"),
    Doubt.BALANCE: _("This reader cannot confirm the balance"),
}
_CEILINGS: Final[Mapping[Operation, str]] = {
    Operation.TOP_UP: _("This top-up could not be spent offline"),
    Operation.PAYOUT: _("This payout needs an online check").vary(for_void="This void needs an online check"),
    Operation.REISSUE: _("This transfer needs an online check"),
}
"""The texts for operations other than a sale, in place of those for the ceiling and for doubts about the balance."""


_VERDICTS: Final[Mapping[CheckVerdict, str]] = {
    CheckVerdict.HELD: _("This wristband was lost, copied or replaced, and is blocked."),
    CheckVerdict.SPENT: _("This wristband is out of date and may be a copy."),
    CheckVerdict.OVERDRAWN: _("This wristband's account is overdrawn."),
    CheckVerdict.NOT_COUNTED: _("This wristband's last transaction is not valid."),
}


@dataclass(frozen=True, slots=True)
class _OfflineAdvice:
    staff: str
    attendee: str
    unknown: str
    """Replaces `staff` if the service received the check but lacks the entries to decide it."""


_SALE: Final = _OfflineAdvice(
    staff=_("Take another payment, or try again later."),
    attendee=_("Your wristband cannot be checked right now. Please pay another way, or try another bar."),
    unknown=_("Take another payment, and send the guest to the office."),
)
_UNANSWERED: Final[Mapping[Operation, _OfflineAdvice]] = {
    Operation.TOP_UP: _OfflineAdvice(
        staff=_("Send the guest to a till that is online.").vary(by_card="Cancel the top-up."),
        attendee=_("Your wristband was not topped up. Please keep your money and try another till."),
        unknown=_("Send the guest to the office.").vary(by_card="Cancel the top-up."),
    ),
    Operation.PAYOUT: _OfflineAdvice(
        staff=_("Do not pay out. Try again later, or send the guest to the office.").vary(
            for_void="Try again later, or send the guest to the office."
        ),
        attendee=_("Your wristband cannot be checked right now. Please come back later, or ask at the office."),
        unknown=_("Do not pay out. Send the guest to the office.").vary(for_void="Send the guest to the office."),
    ),
}

NOTHING_TO_MOVE: Final = DeclineText(
    _("Send the guest to the office: this balance has been spent, paid out or moved."), _("Please ask at the office.")
)
UNCONFIRMED_BALANCE: Final = DeclineText(
    _("Take another payment, or let this reader sync: it cannot confirm this wristband's balance."), _SALE.attendee
)


def check_pending(operation: Operation, cause: CheckCause) -> DeclineText:
    return DeclineText(
        _("Tap the same wristband again in a moment. {limit}.").format(limit=_describe_cause(operation, cause)),
        _("One moment, please: your wristband is being checked."),
    )


def override_command(operation: Operation, card: bytes) -> str:
    """Return the command that repeats a payout or a replacement once the manager's PIN is added."""
    return "payout override" if operation is Operation.PAYOUT else f"reissue {wristband_number(card)} override"


def ask_for_pin(operation: Operation, card: bytes) -> DeclineText:
    staff = _(
        "Ask a manager to type '{command}' and the manager's PIN, which the office shows under Wristbands. The ledger "
        "cannot confirm this balance."
    ).vary(
        on_page="Ask a manager for the manager's PIN, which the office shows under Wristbands. The ledger cannot "
        "confirm this balance."
    )
    attendee = _("One moment, please: a manager has to confirm this.")
    return DeclineText(staff.format(command=override_command(operation, card)), attendee)


def payout_above_ceiling(ceiling: str) -> DeclineText:
    staff = _(
        "Do not pay out. Try again when this till is online, or send the guest to the office. No PIN lifts the "
        "wristband's offline limit of {limit}."
    )
    return DeclineText(staff.format(limit=ceiling), _UNANSWERED[Operation.PAYOUT].attendee)


def check_unanswered(operation: Operation, cause: CheckCause, settlement: SettlementStatus) -> DeclineText:
    advice = _UNANSWERED.get(operation, _SALE)
    action, attendee = advice.staff, advice.attendee
    if settlement.check_state is OnlineCheckState.UNKNOWN_THERE:
        problem = _("{limit}, and some of its transactions have not synced.")
        action = advice.unknown
        attendee = _("Some of your transactions have not synced yet. Please ask at the office.")
    elif settlement.connection is Connection.NO_NETWORK:
        problem = _("{limit}, and there is no connection.")
    elif settlement.connection in {Connection.NO_LEDGER, Connection.COURIER}:
        problem = _("{limit}, and the ledger is unreachable.")
    else:
        problem = _("{limit}, and the server has not responded.")
    if settlement.connection is Connection.NO_LEDGER:  # No other register of this site would do better.
        if operation is Operation.TOP_UP:
            action = _("Try again later.").vary(by_card="Cancel the top-up.")
            attendee = _("Your wristband was not topped up. Please keep your money and come back later.")
        elif operation is Operation.SALE:
            attendee = _("Your wristband cannot be checked right now. Please pay another way.")
    reason = problem.format(limit=_describe_cause(operation, cause))
    if settlement.reserved_minor:
        reason = _("Another reader has reserved part of its balance.")
    return DeclineText(sentences(action, reason), attendee)


def check_refused(operation: Operation, verdict: CheckVerdict) -> DeclineText:
    for_sale = _("Do not serve. Send the guest to a till.").vary(at_till="Do not serve. Send the guest to the office.")
    action = for_sale if operation is Operation.SALE else _("Do not take or pay out any money.")
    return DeclineText(sentences(action, _VERDICTS[verdict]), GO_TO_TILL)


def above_ledger_balance(operation: Operation, balance: str) -> DeclineText:
    """Explain that the service approved only `balance`, which is less than the tap's amount."""
    if operation is Operation.REISSUE:
        staff = _("Let this till sync, then try again: the old wristband's account has only {balance}.")
        attendee = _("Your account balance is {balance}. One moment, please.")
    elif operation is Operation.PAYOUT:
        staff = _("Do not pay out. Send the guest to the office: this wristband's account has only {balance}.").vary(
            for_void="Send the guest to the office: this wristband's account has only {balance}."
        )
        attendee = _("Your account balance is only {balance}. Please ask at the office.")
    else:
        staff = _("Reduce the order, or send the guest to a till: this wristband's account has only {balance}.").vary(
            at_till="Reduce the order, or send the guest to the office: this wristband's account has only {balance}."
        )
        attendee = _("Your account balance is {balance}. If that is wrong, please ask at a till.")
    return DeclineText(staff.format(balance=balance), attendee.format(balance=balance))


def reserved_elsewhere(reserved: str) -> DeclineText:
    staff = _("Try again later, or ask a manager: {amount} of the balance is reserved for an unfinished order.")
    attendee = _("{amount} of your balance is reserved for an unfinished order. Please ask at the office.")
    remedy = "a manager can release it on the wristband's page in the office, or see 'tapmesh venue approvals'"
    return DeclineText(staff.format(amount=reserved), attendee.format(amount=reserved), remedy)


def _describe_cause(operation: Operation, cause: CheckCause) -> str:
    # A top-up that would use the last offline tap is declined, although that limit is not reached yet.
    is_future_limit = operation is Operation.TOP_UP and cause is Limit.TAPS
    if is_future_limit or cause in {Limit.CEILING, Doubt.BALANCE, Doubt.UNAPPROVED}:
        return _CEILINGS.get(operation) or _CAUSES[cause]
    return _CAUSES[cause]
