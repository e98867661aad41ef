"""Tap amounts that depend on the presented wristband.

A payout takes the whole balance, unless the account is known to have less. A reissue onto the same wristband (a
correction) adds the difference to its account.
"""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.entries.wristband_record import decode_record
from reader.card import ValidWristband
from reader.messages import type_or_touch
from reader.orders.intent import Basket
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal
from reader.wristbands.statement import records_on_chip

_USED_SINCE_TOP_UP: Final = TapRefusal(
    DeclineReason.USED_SINCE,
    _("This wristband has changed since the top-up. Tap it again to check its balance."),
    _("This top-up can no longer be changed."),
)


def amount_for(basket: Basket, presented: PresentedWristband, owed_minor: int | None = None) -> int | TapRefusal:
    """Return the tap's amount in minor units, or the reason to decline it. `owed_minor` limits a payout."""
    record = presented.view.record if isinstance(presented.view, ValidWristband) else None
    match basket.operation:
        case _ if basket.corrects is not None:
            return basket.amount_minor if record in {None, basket.corrects.record} else _USED_SINCE_TOP_UP
        case Operation.PAYOUT if record is not None and record.balance == 0:
            return TapRefusal(
                DeclineReason.NOTHING_TO_PAY_OUT,
                _("Do not pay out: the balance is zero."),
                _("Your balance is zero."),
                charge_status="",
            )
        case Operation.PAYOUT if owed_minor is not None and owed_minor <= 0:
            text = _("Do not pay out. Send the guest to the office: this wristband's account is empty.")
            return TapRefusal(DeclineReason.NOT_IN_THE_BOOKS, text, _("Please ask at the office."), charge_status="")
        case Operation.PAYOUT:
            return 0 if record is None else _payout(record.balance, owed_minor or record.balance, presented)
        case Operation.REISSUE if is_replaced_wristband(basket, presented.card):
            return _recheck_reissue(basket, presented)
        case Operation.REISSUE if record is not None and decode_record(basket.about).card == record.card:
            return _correction(basket, record.encode(), record.balance)
        case _:
            return basket.amount_minor


def _payout(on_chip_minor: int, owed_minor: int, presented: PresentedWristband) -> int | TapRefusal:
    if (free_minor := owed_minor - presented.settlement.held_back_minor()) > 0:
        return min(on_chip_minor, free_minor)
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
