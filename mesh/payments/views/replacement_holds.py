"""What a register keeps on a replacement until a manager has decided about its predecessors (spec/cases.md, "One cap").

The closing can charge only what is left. Suppose that a manager's PIN moves 500.00 to a new wristband, and that the old
one is then paid out in full. The venue bears 150.00, so a register that knows of both keeps 350.00 on the new one.
"""

from typing import NamedTuple

from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.above_cap import above_cap_minor, is_replaced_by_override, unseen_minor
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.replacements import guests_cap_minor, held_back_minor, previous_wristbands


class ReplacementHolds(NamedTuple):
    from_payouts_minor: int = 0
    """What a payout or a further replacement must leave: all that the standard outcomes would charge."""
    from_purchases_minor: int = 0
    """The part of that which would take the venue's loss beyond the cap."""


def replacement_holds(views: DeviceViews, card: bytes) -> ReplacementHolds:
    cards, config = views.cards, views.venue.document()
    overdrawn = [replaced for _new, replaced in previous_wristbands(cards, card).values() if replaced.shortfall_minor]
    if not overdrawn or config is None:
        return ReplacementHolds()
    unapproved = views.overrides.unapproved()
    room_minor = guests_cap_minor(cards, card, config.caps.copy_minor, with_undecided=False)  # The loop deducts those.
    excess_minor = 0
    for replaced in overdrawn:
        is_overridden = is_replaced_by_override(cards, replaced.card, unapproved)
        if unseen_minor(replaced, is_overridden=is_overridden):
            cap_minor = room_minor + reimbursed_minor(replaced.account)
            excess_minor += above_cap_minor(replaced, cap_minor, is_overridden=is_overridden)
            room_minor = max(0, room_minor - (replaced.shortfall_minor - replaced.own_shortfall_minor))
    own_minor = held_back_minor(cards, card)
    return ReplacementHolds(own_minor + excess_minor, max(0, own_minor - room_minor) + excess_minor)
