"""Find readers that may be fabricating double spends.

Wristbands cannot sign, so either reader in a double spend may have invented its tap. A tap is *corroborated* if another
device later read the record that it wrote, or a descendant. Otherwise its reader is the *sole witness*. That alone
proves nothing, since the guest may have gone home, but a reader that is repeatedly the sole witness is suspect. The
bars that its victims visit next appear in the same double spends, and must not be blamed for them.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import chain

from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import WristbandAccount, index_by_record_read, walk_branch


def uncorroborated_taps(account: WristbandAccount) -> list[Transaction]:
    """Return the taps that start a branch of a double spend and that no other device corroborates."""
    children = index_by_record_read(account.history)
    branch_starts = [txn for branches in account.conflicts for txn in branches.facts if txn.is_posted]
    return [
        txn
        for txn in branch_starts
        if txn.operation != MOVED_AWAY and all(later.author == txn.author for later in walk_branch(txn, children))
    ]


@dataclass(slots=True)
class SoleWitness:
    """The double spends attributed to one device."""

    cards: int = 0
    """Number of wristbands affected."""
    like: set[int] = field(default_factory=set)
    """Other devices that appear in nearly all of them, and could be the culprit instead."""


def find_sole_witnesses(cards: Sequence[AbstractSet[int]], few: int) -> dict[int, SoleWitness]:
    """Attribute double spends to as few devices as possible, by greedy set cover.

    Each round takes the device that is a sole witness for the most wristbands, and removes those wristbands.

    Args:
        cards: For each wristband, the devices that are sole witnesses in its double spends.
        few: A device that is absent from at most this many of a suspect's wristbands is reported along with it.
    """
    witnesses: defaultdict[int, SoleWitness] = defaultdict(SoleWitness)
    unexplained: Collection[AbstractSet[int]] = [devices for devices in cards if devices]
    while unexplained:
        counts = Counter(chain.from_iterable(unexplained))
        suspect = max(counts, key=lambda device: (counts[device], device))
        shared = Counter(chain.from_iterable(devices for devices in unexplained if suspect in devices))
        indistinguishable = {device for device, count in shared.items() if shared[suspect] - count <= few}
        for device in indistinguishable:
            witnesses[device].cards += shared[device]
            witnesses[device].like |= {other for other in indistinguishable - {device} if shared[other] > few}
        unexplained = [devices for devices in unexplained if suspect not in devices]
    return dict(witnesses)
