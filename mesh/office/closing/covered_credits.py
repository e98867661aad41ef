"""Accept a lost till's rejected credits once its count has the money for them (spec/closing.md, "Lost tills").

Any stolen register can forge a record that has only a MAC, so such a top-up is rejected at first. But a forger pays
nothing in. If the money is there for all of them, a forgery could only take what is owed to unknown guests anyway.
"""

from collections import Counter
from collections.abc import Iterator

from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.lost_till_money import Shortages
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.values import replace


def covered_credit_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views, cards = holdings.views, holdings.views.cards

    def may_reject_credit(posted: ManagerAdjustment) -> bool:
        """A stolen till's money is no evidence, and a second decision is final."""
        is_at_honest_till = posted.serial is not None and posted.serial not in views.trust.revocations
        is_gap = posted.gap not in {None, UNFINISHED_TOP_UP}
        return is_gap and posted.number == 1 and not posted.top_ups_minor and is_at_honest_till

    own = (signed.body for signed in cards.adjustments(Reason.MISSING_TAPS, only=only))
    if not rules_of(views.money_rules()).attributes_lost_taps or not any(map(may_reject_credit, own)):
        return  # So that a wristband's page reads no other account.
    decided = find_decided(holdings, may_reject_credit)
    rejected = {posted: taps.draft for taps, posted in decided if taps.suspects and taps.draft.top_ups_minor > 0}
    shortages, rejected_minor = Shortages(holdings), Counter[int | None]()
    for posted, draft in rejected.items():
        rejected_minor[shortages.count_of(posted)] += draft.top_ups_minor
    # Each row that is folded lowers the surplus, so those are read first.
    surpluses_minor = {posted: -(shortages.beside(posted) or 0) for posted in rejected}
    for posted, surplus_minor in surpluses_minor.items():
        is_covered = surplus_minor >= rejected_minor[shortages.count_of(posted)]
        if is_covered and (only is None or posted.card in only):
            yield _draft_row(holdings, answers, posted, rejected[posted])


def _draft_row(holdings: Holdings, answers: Answers, posted: ManagerAdjustment, draft: ManagerAdjustment) -> Outcome:
    row_id = f"{adjustment_id(posted)}-count"
    chosen = answers.changes.get(row_id, "accept")
    believed = draft if chosen == "accept" else posted
    revised = replace(
        posted,
        wristband_minor=believed.wristband_minor,
        sales_minor=believed.sales_minor,
        top_ups_minor=believed.top_ups_minor,
    )
    detail = _("The count has the money for a rejected top-up of {amount}.")
    return Outcome(
        id=row_id,
        topic=_("Taps at lost devices"),
        card=posted.card,
        detail=detail.format(amount=event_config(holdings.views).currency.format(draft.top_ups_minor)),
        options={"accept": _("Accept"), "reject": _("Reject")},
        chosen=chosen,
        entries=as_entries([superseding(holdings.views.cards.account(posted.card), revised)]),
        guest_minor=revised.wristband_minor - posted.wristband_minor,
        explains=[ClaimHold.REJECTED_CREDIT],
    )
