"""Follow untrusted reissues, and find what they leave on the old wristband (spec/closing.md, "Not carried over").

Only a trusted reissue carries a balance over. Accepting an untrusted one moves just its own amount, because otherwise a
forged reissue of 1.00 could win a thief the whole account. So the rest is named, and the closing moves it.

Suppose that a till moved 10.00 and was then revoked, and that another till's top-up of 30.00 arrived late. Whether the
reissue is accepted or rejected, the holder of the new wristband lacks those 30.00 too.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.reimbursements import net_debit
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.use_after_block import moving_money
from mesh.payments.views.wristbands.view import WristbandsView


class LeftBehind(NamedTuple):
    card: bytes
    is_accepted: bool
    holders: list[bytes]
    """The replacements, and then theirs. Those of rejected reissues are listed only if none is accepted."""
    amount_minor: int
    """What the guest lacks if the reissue was real, besides its own amount."""
    expired_minor: int
    spent_minor: int
    """The part that was spent after the reissue. The old wristband still pays and opens no case, even for a finder."""


def accepted_reissues(account: WristbandAccount) -> list[Transaction]:
    """Return the untrusted reissues of this old wristband that a manager has accepted in full."""
    return [reissue for reissue, minor in _posted_minor(account).items() if minor == reissue.delta_minor]


def untrusted_partners(cards: WristbandsView, card: bytes) -> set[bytes]:
    """Return the wristbands that share an untrusted reissue with this one, whether they are older or newer."""

    def untrusted_replacements(old: bytes) -> list[bytes]:
        return replacements(cards, old, [tap for tap in cards.account(old).uncounted if tap.operation == MOVED_AWAY])

    older = (old for old in cards.replaced_by_reissue(card) if card in untrusted_replacements(old))
    return {*older, *untrusted_replacements(card)} - {card}


def find_left_behind(cards: WristbandsView, only: Iterable[bytes] | None = None) -> Iterator[LeftBehind]:
    """Examine `only` these old wristbands, or all whose reissue a manager has decided. Omit the fully moved ones."""
    for card in sorted({signed.body.card for signed in cards.adjustments(Reason.UNTRUSTED_TAP, only=only)}):
        if _posted_minor(cards.account(card)):
            left = _assess(cards, card)
            if left.amount_minor or not left.is_accepted:
                yield left


def _posted_minor(account: WristbandAccount) -> dict[Transaction, int]:
    bodies = (signed.body for signed in account.adjustments)
    posted = {body.subject: body.wristband_minor for body in bodies if body.reason is Reason.UNTRUSTED_TAP}
    reissues = (tap for tap in account.uncounted if tap.operation == MOVED_AWAY)
    return {reissue: posted[reissue.written] for reissue in reissues if reissue.written in posted}


def _assess(cards: WristbandsView, card: bytes) -> LeftBehind:
    account = cards.account(card)
    posted_minor, accepted = _posted_minor(account), accepted_reissues(account)
    rejected_minor = sum(minor - reissue.delta_minor for reissue, minor in posted_minor.items())
    replaced_ms = min(cards.time_ms(card, reissue) for reissue in posted_minor)
    undisputed = (tap for tap in moving_money(account.counted) if tap.written not in account.disputed)
    later_minor = net_debit(tap for tap in undisputed if cards.time_ms(card, tap) >= replaced_ms)
    amount_minor = account.balance_minor + expired_minor(account) + later_minor - rejected_minor
    if not accepted:
        amount_minor += paid_out_minor(account.payouts)  # Nothing holds a finder's claim for the old number.
    return LeftBehind(
        card=card,
        is_accepted=bool(accepted),
        holders=_holders(cards, card, accepted or posted_minor),
        amount_minor=max(0, amount_minor),
        expired_minor=expired_minor(account),
        spent_minor=min(later_minor, amount_minor),
    )


def _holders(cards: WristbandsView, card: bytes, reissues: Collection[Transaction]) -> list[bytes]:
    holders = replacements(cards, card, reissues)
    for holder in holders:  # The list grows.
        account = cards.account(holder)
        newer = replacements(cards, holder, [*outgoing_reissues(account), *accepted_reissues(account)])
        holders += [new for new in newer if new != card and new not in holders]
    return holders
