"""Find what a guest may get twice: without a tap, and from a till that made up for it (spec/closing.md).

A credit without receipt does not say what it is for. So it never changes an outcome, because goodwill for a spilt beer
must not cancel a top-up that the guest has paid. It is only named as a risk, whatever its amount:

| The account gets | A credit without receipt may be for it, if it is |
|---|---|
| an interrupted top-up or refund | later on that wristband, or on a replacement |
| one that its till commits when the wristband is replaced | on a replacement |
| a missing or untrusted credit, or a reimbursement | on a replacement, which got less than the old chip had |

Suppose that staff kept 50.00 for a torn top-up, and that another till then gave 20.00 and 40.00. Once the closing has
accepted the top-up, the risk is 50.00. Each credit counts once, so a second such top-up adds only 10.00. No count
ends this doubt, since every drawer is exact either way.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from typing import NamedTuple

from mesh.core.kinds import Operation, Role
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.tap_labels import VOIDED_DEPOSITS, with_prefix
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.unfinished_top_ups import (
    UnfinishedTopUp,
    is_posted_after_reissue,
    listed_top_ups,
    seq_before_tear,
)
from mesh.payments.views.wristbands.adjustments import adjustment_id
from mesh.payments.views.wristbands.allowance import is_allowance
from mesh.payments.views.wristbands.cases import read_tap


class MadeGood(NamedTuple):
    card: bytes
    row_id: str | None
    """The closing's row that credited it. None for a reimbursement, and for what its till has committed."""
    amount_minor: int
    """What the guest may get twice."""
    given_minor: int
    """The sum of the credits without receipt that match, which may be more."""


class _LateCredit(NamedTuple):
    amount_minor: int
    row_id: str | None = None
    after_seq: float = math.inf
    """The wristband's counter when the guest began to lack it. Infinite if only a replacement can lack it."""


def find_made_good(holdings: Holdings, only: Collection[bytes] | None = None) -> Iterator[MadeGood]:
    """Examine `only` these wristbands, or all that were adjusted or replaced."""
    cards = holdings.views.cards
    if only is None:
        adjusted = (signed.body.card for signed in cards.adjustments(Reason.MISSING_TAPS, Reason.UNTRUSTED_TAP))
        only = {*adjusted, *cards.case_candidates()}
    matcher = _Matcher(holdings)
    # A replacement has the fewest later credits to choose from, so it comes first.
    for card in sorted(only, key=lambda card: (-len(cards.predecessors(card)), card)):
        yield from matcher.match(card)


class _Matcher:
    def __init__(self, holdings: Holdings) -> None:
        self._views = holdings.views
        self._cards = holdings.views.cards
        self._source = HeldCases(holdings)
        self._interrupted = defaultdict[bytes, list[UnfinishedTopUp]](list)
        for top_up in listed_top_ups(holdings.views).values():
            self._interrupted[top_up.tap.card].append(top_up)
        self._matched_minor = Counter[Transaction]()

    def match(self, card: bytes) -> Iterator[MadeGood]:
        for credit in sorted(self._late_credits(card), key=lambda credit: credit.after_seq, reverse=True):
            twice_minor = given_minor = 0
            for tap in self._credits_without_receipt(card, credit.after_seq):
                share_minor = min(credit.amount_minor - twice_minor, tap.amount_minor - self._matched_minor[tap])
                if share_minor:
                    self._matched_minor[tap] += share_minor
                    twice_minor += share_minor
                    given_minor += tap.amount_minor
            if twice_minor:
                yield MadeGood(card, credit.row_id, twice_minor, given_minor)

    def _late_credits(self, card: bytes) -> Iterator[_LateCredit]:
        account = self._cards.account(card)
        by_subject = {
            subject: top_up
            for top_up in self._interrupted[card]
            for subject in (top_up.tap.tap_id, with_prefix(top_up.tap.tap_id, VOIDED_DEPOSITS))
        }
        for body in (signed.body for signed in account.adjustments):
            if not body.posts_taps or body.wristband_minor <= 0:
                continue
            top_up = by_subject.get(body.subject)
            after_seq = math.inf if top_up is None else seq_before_tear(self._views, top_up)
            yield _LateCredit(body.wristband_minor, adjustment_id(body), after_seq)
        for top_up in self._interrupted[card]:
            if is_posted_after_reissue(self._views, top_up):
                yield _LateCredit(top_up.tap.amount_minor)
        for reimbursement in account.borne:
            # A till that reimburses does so as it moves the balance, so the replacement never lacks that.
            if Role.MANAGER in self._source.genesis(reimbursement.log).certificate.roles:
                yield _LateCredit(reimbursement.amount_minor)

    def _credits_without_receipt(self, card: bytes, after_seq: float) -> Iterator[Transaction]:
        """Yield those after that counter, and all of the replacements. A crew allowance makes up for nothing."""
        for holder in holders_of(self._cards, card):
            counted = self._cards.account(holder).counted
            for tap, written in self._cards.taps(holder):
                if tap.operation != Operation.REFUND or is_allowance(tap) or tap not in counted:
                    continue
                is_later = holder != card or decode_record(written).seq > after_seq
                if is_later and read_tap(self._source, tap).is_credit:
                    yield tap
