"""What is payable on the many wristbands to which nothing unusual has happened (spec/money.md, "Plain balances").

Computing an account takes twenty times as long as scanning its taps. This is only a shortcut: where it has an answer,
that equals the one of :func:`mesh.payments.views.payable.assess_payable`. So a new term or hold must either be
impossible for these wristbands, or exclude them here.
"""

from functools import lru_cache
from typing import Final

from mesh.core.kinds import Operation
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.payable import Payable, exceeds_return_cap
from mesh.payments.views.wristbands.overview import scan_wristbands
from mesh.payments.views.wristbands.payouts import SignedPayout, has_rivals, in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.terms import Term, Terms

_OPERATIONS: Final = (Operation.ISSUE, Operation.TOP_UP, Operation.SALE, Operation.VOID, Operation.PAYOUT)
"""A refund may be a crew allowance, and a reissue ties an account to another."""


class PlainBalances:
    """The result of one scan of the views, whose taps and trust must not change afterwards."""

    def __init__(self, views: DeviceViews) -> None:
        self._views = views
        has_excess_returns = any(exceeds_return_cap(views, log_id) for log_id in views.cards.log_ids().values())
        operations = _OPERATIONS if has_excess_returns else (*_OPERATIONS, Operation.DEPOSIT_RETURN)
        # The scan leaves out gaps, possible double spends, invalid taps, reimbursements and decisions.
        self._taps_minor = scan_wristbands(
            views.tables, views.trust, {}, views.money_rules(), operations
        ).selected_minor

    def payable(self, card: bytes) -> Payable | None:
        """Return None unless the balance is plain. Nothing holds a plain one back, and it covers its payouts."""
        return self._assess(card, self._views.cards.payouts.of(card))

    def covers(self, payout: SignedPayout) -> bool:
        """Return True if the payout's wristband has a plain balance, so that its account lets it be released."""
        return self._assess(payout.body.card, (payout, *self._views.cards.payouts.others(payout))) is not None

    def _assess(self, card: bytes, payouts: tuple[SignedPayout, ...]) -> Payable | None:
        views = self._views
        taps_minor = self._taps_minor.get(card)
        if taps_minor is None or views.cards.may_be_adjusted(card):
            return None
        # A sighting may show taps after the last entry. The other two may hold the balance back.
        if views.cards.sightings.records(card) or views.approvals.open(card) or views.tickets.doubtful_tickets_of(card):
            return None
        balance_minor = taps_minor - paid_out_minor(payouts)
        if has_rivals(payouts) or in_doubt_minor(payouts) or not 0 <= balance_minor <= AMOUNT_MINOR_MAX:
            return None
        return Payable(card=card, terms=_terms(balance_minor), holds=(), payouts=payouts, is_replaced=False)


@lru_cache(maxsize=4096)
def _terms(balance_minor: int) -> Terms:
    """Equal balances share their terms, because a run keeps those of every payment in memory."""
    return {Term.POSTED: balance_minor} if balance_minor else {}
