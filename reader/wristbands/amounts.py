"""Tap amounts that depend on the presented wristband.

A payout takes the whole balance, unless the account is known to have less. A reissue onto the same wristband (a
correction) adds the difference to its account.
"""

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.entries.wristband_record import decode_record
from reader.messages import type_or_touch
from reader.orders.intent import Basket
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal
from reader.wristbands.decline_text import NOTHING_TO_MOVE
from reader.wristbands.statement import records_on_chip

_USED_SINCE_TOP_UP: Final = TapRefusal(
    DeclineReason.USED_SINCE,
    _("This wristband has changed since the top-up. Tap it again to check its balance."),
    _("This top-up can no longer be changed."),
)
_ONLY_ALLOWANCE: Final = TapRefusal(
    DeclineReason.NOTHING_TO_PAY_OUT,
    _("Do not pay out: this balance is a crew allowance."),
    _("A crew allowance is not paid out."),
    charge_status="",
)
_MAY_BE_ALLOWANCE: Final = TapRefusal(
    DeclineReason.NOT_IN_THE_BOOKS,
    _("Do not pay out yet. Try again once this till has synced: this may be a crew allowance."),
    _("Your wristband cannot be checked right now. Please come back later, or ask at the office."),
    charge_status="",
)


def amount_for(basket: Basket, presented: PresentedWristband, owed_minor: int | None = None) -> int | TapRefusal:
    """Return the tap's amount in minor units, or the reason to decline it. `owed_minor` limits a payout."""
    record = presented.record
    if basket.corrects is not None:
        # Any later tap may have spent the top-up (spec/tap.md, "Correcting a top-up").
        if record is not None and record != basket.corrects.record:
            return _USED_SINCE_TOP_UP
        return basket.amount_minor
    match basket.operation:
        case Operation.PAYOUT:
            return _payout(presented, owed_minor)
        case Operation.REISSUE if is_replaced_wristband(basket, presented.card):
            return _recheck_reissue(basket, presented)
        case Operation.REISSUE if record is not None and decode_record(basket.about).card == record.card:
            return _correction(basket, record.encode(), record.balance)
        case Operation.REISSUE if not basket.amount_minor:
            return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, NOTHING_TO_MOVE.staff, NOTHING_TO_MOVE.attendee)
        case _:
            return basket.amount_minor


def _payout(presented: PresentedWristband, owed_minor: int | None) -> int | TapRefusal:
    """Return what is owed, less any crew allowance and what is held back (spec/money.md, "Charges").

    If `owed_minor` is unknown, the record's balance is owed (spec/tap.md, "Payouts and sightings").
    """
    record = presented.record
    if record is not None and record.balance == 0:
        return TapRefusal(
            DeclineReason.NOTHING_TO_PAY_OUT,
            _("Do not pay out: the balance is zero."),
            _("Your balance is zero."),
            charge_status="",
        )
    if owed_minor is not None and owed_minor <= 0:
        text = _("Do not pay out. Send the guest to the office: this wristband's account is empty.")
        return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text, _("Please ask at the office."), charge_status="")
    if record is None:
        return 0  # The authorisation declines it, and says why.
    if owed_minor is None:
        owed_minor = record.balance
    payable_minor = owed_minor - presented.settlement.holds.from_payouts_minor
    own_minor = payable_minor - presented.settlement.possible_allowance_minor()
    if own_minor > 0:
        return min(record.balance, own_minor)  # No tap can take more than its record has.
    if payable_minor > 0:
        return _ONLY_ALLOWANCE if presented.settlement.likely_allowance_minor() >= payable_minor else _MAY_BE_ALLOWANCE
    text = _("Do not pay out. Send the guest to the office: this balance was already spent with a previous wristband.")
    return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text, _("Please ask at the office."), charge_status="")


def is_replaced_wristband(basket: Basket, card: bytes) -> bool:
    """Return True if `card` is the wristband whose account this reissue moves to a new one."""
    return basket.operation is Operation.REISSUE and not basket.card and decode_record(basket.about).card == card


def _recheck_reissue(basket: Basket, old: PresentedWristband) -> int | TapRefusal:
    """End the order if the old wristband shows taps that its amount does not take into account."""
    if all(record.seq <= decode_record(basket.about).seq for record in records_on_chip(old)):
        return basket.amount_minor
    return TapRefusal(
        DeclineReason.USED_SINCE,
        _("Start the replacement again: the old wristband shows newer transactions."),
        _("One moment, please."),
        charge_status=_("Nothing was changed."),
    )


def _correction(basket: Basket, current_record: bytes, balance_minor: int) -> int | TapRefusal:
    """Return what raises the record's balance to that of its account, which is the basket's amount."""
    if current_record != basket.about:
        return TapRefusal(
            DeclineReason.USED_SINCE,
            _("Tap the wristband without an order, then {correct} again: its balance has changed.").format(
                correct=type_or_touch("type 'correct'", _("Sync balance"))
            ),
            _("Please tap your wristband again when asked."),
            charge_status=_("Nothing was changed."),
        )
    if basket.amount_minor <= balance_minor:
        return TapRefusal(
            DeclineReason.NOTHING_TO_CORRECT,
            _("This wristband's balance is already up to date."),
            _("Your balance is up to date."),
        )
    return basket.amount_minor - balance_minor
