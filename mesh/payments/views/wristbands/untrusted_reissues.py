"""Find the money that an untrusted reissue leaves on the old wristband (spec/closing.md, "Not carried over").

Only a trusted reissue carries a balance over. Accepting an untrusted one moves just its own amount, because otherwise a
forged reissue of 1.00 could win a thief the whole account. So the rest is named, and a manager moves it.

Suppose that a till moved 10.00 and was then revoked, and that another till's top-up of 30.00 arrived late. Whether the
reissue is accepted or rejected, the holder of the new wristband lacks those 30.00 too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.reimbursements import net_debit
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.use_after_block import moving_money
from mesh.payments.views.wristbands.view import WristbandsView


class LeftBehind(NamedTuple):
    card: bytes
    replacements: list[bytes]
    """Those that a manager has accepted in full."""
    amount_minor: int
    """What the guest lacks if the reissue was real, besides its own amount."""
    expired_minor: int
    spent_minor: int
    """The part that was spent after the reissue. The old wristband still pays and opens no case, even for a finder."""


def find_left_behind(cards: WristbandsView, only: Iterable[bytes] | None = None) -> Iterator[LeftBehind]:
    """Examine `only` these old wristbands, or all whose reissue a manager has decided."""
    posted_minor = defaultdict[bytes, dict[Transaction, int]](dict)
    for body in (signed.body for signed in cards.adjustments(Reason.UNTRUSTED_TAP, only=only)):
        for tap in cards.account(body.card).uncounted:
            if tap.operation == MOVED_AWAY and tap.written == body.subject:
                posted_minor[body.card][tap] = body.wristband_minor
    for card, reissues in posted_minor.items():
        if (left := _assess(cards, card, reissues)).amount_minor > 0:
            yield left


def _assess(cards: WristbandsView, card: bytes, posted_minor: Mapping[Transaction, int]) -> LeftBehind:
    account = cards.account(card)
    accepted = [reissue for reissue, minor in posted_minor.items() if minor == reissue.delta_minor]
    rejected_minor = sum(minor - reissue.delta_minor for reissue, minor in posted_minor.items())
    replaced_ms = min(cards.time_ms(card, reissue) for reissue in posted_minor)
    undisputed = (tap for tap in moving_money(account.counted) if tap.written not in account.disputed)
    later_minor = net_debit(tap for tap in undisputed if cards.time_ms(card, tap) >= replaced_ms)
    amount_minor = account.balance_minor + expired_minor(account) + later_minor - rejected_minor
    new = replacements(cards, card, accepted)
    return LeftBehind(card, new, amount_minor, expired_minor(account), min(later_minor, amount_minor))
