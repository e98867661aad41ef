"""Find the balances that a reader may have invented by exceeding its cap on deposit returns.

Such returns stay valid, because a lowered cap must not take money from guests. But they are not paid out, in cash or by
bank, until a manager has raised the cap, or has revoked the reader and so chosen which of its taps count.
"""

from __future__ import annotations

from mesh.core.kinds import Operation
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.caps import TillCap
from mesh.payments.views.wristbands.replacements import with_predecessors


def has_excess_return(views: DeviceViews, card: bytes) -> bool:
    """Return True if a reader that is above its cap has credited this wristband, or one that it replaced."""
    cards, config = views.cards, views.venue.document()
    taps = (txn for member in with_predecessors(cards, card) for txn in cards.account(member).counted)
    logs = {cards.ref(card, txn).log_id for txn in taps if txn.operation == Operation.DEPOSIT_RETURN}
    return config is not None and any(
        TillCap.BAR_RETURNS in totals.over(config.caps)
        for log_id in logs
        if not views.trust.is_revoked(log_id)
        for totals in views.cash.signed([log_id], config.limits.period).values()
    )
