"""What adopting newer accounting rules would move, and whom it would pay a second time. Only version 6 moves money."""

from collections.abc import Iterator

from mesh.core.kinds import Operation
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import CancelAdjustment, Caution, CorrectAmount, advise
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.carry import apply_carry
from mesh.payments.views.wristbands.number import wristband_number


def preview_rules(holdings: Holdings) -> Iterator[str]:
    """Yield a line for each amount that would move, and a `Caution` for each guest who may have had it already."""
    cards, money = holdings.views.cards, event_config(holdings.views).currency.format
    if rules_of(cards.rules()).carries_over:
        return
    for old in sorted(examine_wristbands(holdings, TapReader(holdings)).replaced):
        for moved in (one for one in apply_carry(cards, old).carried if one.reissue.operation == MOVED_AWAY):
            numbers = f"{wristband_number(old)} to {wristband_number(moved.other)}"
            yield f"Version 6 moves {money(-moved.amount_minor)} from wristband {numbers}."
            accounts = [cards.account(new) for new in holders_of(cards, moved.other)]
            refunds = [tap.amount_minor for one in accounts for tap in one.counted if tap.operation == Operation.REFUND]
            if refunds and moved.amount_minor < 0:
                warning = Caution(f"Warning: a till has already refunded {money(sum(refunds))} to this guest.")
                yield advise(warning, " If it was for this, ", CorrectAmount(), " after the switch, before any payout.")
            for one in (signed.body for account in accounts for signed in account.adjustments):
                if one.reason is Reason.CORRECTION and one.wristband_minor * moved.amount_minor < 0:
                    warning = Caution(f"Warning: this guest already had a correction of {money(one.wristband_minor)}.")
                    cancel = CancelAdjustment(adjustment_id(one))
                    yield advise(warning, " If it was for this, ", cancel, " after the switch, before any payout.")
