"""What an order comes to on the wristband that is there, where staff did not say an amount. Pure.

* A payout is all that the wristband holds.
* A reissue puts a whole account onto another wristband; onto the same one, what it lacks of that account.
* Every other order is what was rung up.
"""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Operation
from mesh.entries.wristband_record import decode_record
from reader.card import ValidWristband
from reader.orders.intent import Basket
from reader.wristbands.authorisation import NOT_CHARGED, DeclineReason, PresentedWristband, TapRefusal

_ASK_AGAIN: Final = "Please hold your wristband once more when asked."


def amount_for(basket: Basket, presented: PresentedWristband) -> int | TapRefusal:
    """The amount in minor units, or why this wristband is not to be written."""
    record = presented.view.record if isinstance(presented.view, ValidWristband) else None
    match basket.operation:
        case Operation.PAYOUT if record is not None and record.balance == 0:
            return TapRefusal(
                DeclineReason.NOTHING_TO_PAY_OUT,
                "There is nothing left on this wristband: hand out nothing.",
                "There is nothing left on this wristband.",
            )
        case Operation.PAYOUT:
            return 0 if record is None else record.balance
        case Operation.REISSUE if record is not None and decode_record(basket.about).card == record.card:
            return _correction(basket, record.encode(), record.balance)
        case _:
            return basket.amount_minor


def is_replaced_wristband(basket: Basket, card: bytes) -> bool:
    """Whether this is the wristband whose account is to be moved to a new one."""
    return basket.operation is Operation.REISSUE and not basket.card and decode_record(basket.about).card == card


def _correction(basket: Basket, shown: bytes, balance_minor: int) -> int | TapRefusal:
    if shown != basket.about:
        return TapRefusal(
            DeclineReason.USED_SINCE,
            "This wristband has been used since its account was looked up: hold it here once without an order, then "
            "type 'correct' again. Nothing was changed.",
            _ASK_AGAIN,
        )
    if basket.amount_minor <= balance_minor:
        return TapRefusal(
            DeclineReason.NOTHING_TO_CORRECT,
            "This wristband shows all that the venue's ledger has for it. " + NOT_CHARGED,
            "Your wristband is right as it is.",
        )
    return basket.amount_minor - balance_minor
