"""The cash that staff kept for torn top-ups, which no TAP entry puts into their shift (spec/sales.md, "Drawers").

The shift that answered "kept" must have that cash. If the answer was false, its count is short.

The till may end the tap in a later shift, which must not be blamed. For example, shift 1 keeps 20.00, and its Z report
is 20.00 over. In shift 2 the guest returns. Either the till commits the tap, and so expects 20.00 more, or it aborts
the tap, and staff return the 20.00. Both leave that Z report 20.00 short. So shift 1 expects 20.00 more than its
entries say, and shift 2 expects 20.00 less.
"""

from collections.abc import Iterator
from typing import NamedTuple

from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.unfinished_top_ups import (
    LogPosition,
    UnfinishedTopUp,
    is_corrected_at_till,
    is_unposted,
    kept_top_ups,
)


class CashChange(NamedTuple):
    position: LogPosition
    amount_minor: int


def kept_cash(views: DeviceViews, serial: int) -> Iterator[CashChange]:
    """Yield the changes to a till's expected cash."""
    for _, changes in kept_cash_by_top_up(views, serial):
        yield from changes


def kept_cash_by_top_up(views: DeviceViews, serial: int) -> Iterator[tuple[KeptTopUp, list[CashChange]]]:
    """Yield each answer that changes a till's expected cash, with its changes."""
    for top_up in kept_top_ups(views, serial).values():
        if top_up.kept is None or top_up.cash_position is None:
            continue
        answer = CashChange(top_up.cash_position, top_up.kept.cash_minor)
        ending = _find_ending(views, top_up)
        if ending is not None:
            yield top_up.kept, [answer, CashChange(ending, -answer.amount_minor)]
        elif is_due_to_guest(views, top_up):
            yield top_up.kept, [answer]


def _find_ending(views: DeviceViews, top_up: UnfinishedTopUp) -> LogPosition | None:
    """Return the entry with which the till committed or aborted the tap, if it has."""
    cards, tap = views.cards, top_up.tap
    commits = [txn for txn in cards.account(tap.card).counted if txn.tap_id == tap.tap_id]
    endings = [LogPosition(cards.log_id(txn), txn.seq) for txn in commits]
    endings += [LogPosition(cards.log_id(abort), abort.seq) for abort in cards.aborts_of(tap.tap_id)]
    return min((ending for ending in endings if views.trust.author(ending.log_id) == top_up.till.serial), default=None)


def is_due_to_guest(views: DeviceViews, top_up: UnfinishedTopUp) -> bool:
    """Return False if a manager has rejected the top-up, or has charged its cash to the till in another way."""
    if not is_unposted(views.tickets, top_up):
        return False
    for body, *_ in views.cards.account(top_up.tap.card).adjustments:
        if body.subject == top_up.tap.tap_id:
            return body.top_ups_minor > 0
    return not is_corrected_at_till(views, top_up)
