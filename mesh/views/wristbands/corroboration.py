"""Whose word a double spend rests on. Pure: a function of the set of signed taps.

Wristbands sign nothing. So of two readers that took one record of a wristband, one may have made its tap up. Where
another device has read since what a tap wrote, or what came of that, the wristband was there: the tap is
*corroborated*. Where none has, there is the word of one reader. That is no accusation: the guest may only have gone
home. But a reader that is in one double spend after another by its word alone has to be looked at. The bars where its
victims buy next are in the same double spends, and may be alone in them too: they are not to be taken for the liar.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import chain

from mesh.entries.transaction import MOVED_AWAY, Transaction
from mesh.views.wristbands.account import WristbandAccount, walk_branch


def uncorroborated_taps(account: WristbandAccount) -> list[Transaction]:
    """The taps that began a branch of one of this wristband's conflicts and that no other device bears out."""
    read_by: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for fact in account.counted:
        if fact.operation != MOVED_AWAY:  # A till that replaces a lost wristband has only its number.
            read_by[fact.consumed].append(fact)
    started = [fact for branches in account.conflicts for fact in branches.facts]
    return [
        fact
        for fact in started
        if fact.operation != MOVED_AWAY and all(later.author == fact.author for later in walk_branch(fact, read_by))
    ]


@dataclass(slots=True)
class SoleWitness:
    """How many wristbands' double spends rest on the word of one device."""

    cards: int = 0
    like: set[int] = field(default_factory=set)
    """Devices that are in nearly all of these too: it may be one of them instead."""


def find_sole_witnesses(cards: Sequence[AbstractSet[int]], few: int) -> dict[int, SoleWitness]:
    """Who is alone in more double spends than another device explains; `cards` has who is alone in those of each card.

    Whoever is alone in most is taken first, and these cards with it; then the rest are counted again. A device that is
    missing in at most `few` of the first one's cards cannot be told from it: both are counted.
    """
    found: defaultdict[int, SoleWitness] = defaultdict(SoleWitness)
    left: Collection[AbstractSet[int]] = [card for card in cards if card]
    while left:
        counts = Counter(chain.from_iterable(left))
        first = max(counts, key=lambda device: (counts[device], device))
        together = Counter(chain.from_iterable(card for card in left if first in card))
        alike = {device for device, count in together.items() if together[first] - count <= few}
        for device in alike:
            found[device].cards += together[device]
            found[device].like |= {other for other in alike - {device} if together[other] > few}
        left = [card for card in left if first not in card]
    return dict(found)
