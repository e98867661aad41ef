"""What a till knows of a guest's interrupted credits, and which of them it may complete (spec/tap.md, "Completion")."""

from dataclasses import dataclass, field

from mesh.payments.entries.completed_top_up import CompletedTopUp
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.nights import TapNights
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.unfinished_top_ups import (
    UnfinishedTopUp,
    adjustment_for,
    find_repeats,
    is_corrected_at_till,
    is_posted_after_reissue,
    is_unposted,
    listed_top_ups,
)
from mesh.payments.views.wristbands.replacements import with_predecessors


@dataclass(slots=True)
class InterruptedCredits:
    """Those of one wristband and its predecessors. What a manager has rejected is left out."""

    due: list[CompletedTopUp] = field(default_factory=list)
    """The top-ups whose payment was kept, and which no account has yet."""
    repeated: set[bytes] = field(default_factory=set)
    """The tap ids among those that may have been entered again. Only a count, or staff, can tell."""
    credited: dict[bytes, UnfinishedTopUp] = field(default_factory=dict)
    """Those that the account has, by tap id. The chip may lack them."""
    undecided_minor: int = 0
    """What only a manager can credit."""

    @property
    def certain(self) -> list[CompletedTopUp]:
        """The top-ups to complete although nobody has asked for them."""
        return [top_up for top_up in self.due if top_up.tap_id not in self.repeated]

    def is_credited_or_due(self, tap_id: bytes) -> bool:
        return tap_id in self.credited or any(top_up.tap_id == tap_id for top_up in self.due)


def find_interrupted_credits(views: DeviceViews, card: bytes) -> InterruptedCredits:
    found, own = InterruptedCredits(), set(with_predecessors(views.cards, card))
    for tap_id, top_up in listed_top_ups(views).items():
        if top_up.tap.card not in own:
            continue
        decision = adjustment_for(views.cards, top_up)
        is_accepted = decision is not None and any(decision.amounts)
        if is_accepted or is_posted_after_reissue(views, top_up) or is_corrected_at_till(views, top_up):
            found.credited[tap_id] = top_up
        elif decision is not None or not is_unposted(views.tickets, top_up):
            continue
        elif top_up.kept is None or not rules_of(views.money_rules()).completes_top_ups:
            found.undecided_minor += top_up.tap.amount_minor
        else:
            found.due.append(_draft_completion(views, top_up))
            if find_repeats(views, top_up):
                found.repeated.add(tap_id)
    return found


def _draft_completion(views: DeviceViews, top_up: UnfinishedTopUp) -> CompletedTopUp:
    """Name the night and the bar in which the payment was kept, as the office would."""
    assert top_up.money is not None
    tap, till, bars = top_up.tap, top_up.till, views.venue.bars()
    night = TapNights(views, find_nights(views)).of_unfinished(top_up)
    stated = bars.stated(views.closes.geneses[top_up.money.log_id])
    bar = (stated or till.name) if bars.history(till.name) else ""
    return CompletedTopUp(tap.tap_id, tap.card, tap.amount_minor, till.serial, night, bar)
