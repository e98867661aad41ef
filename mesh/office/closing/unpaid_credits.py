"""Take back a lost till's credit for which the count shows that nobody paid (spec/adjustments.md, "Unpaid credits").

A balance sync of 20.00 leaves the same record as a top-up of 20.00, and so may a top-up that was cancelled, or that
another till has kept. The guest is credited, because an equal amount proves nothing. A count that lacks 20.00 does.
"""

from collections.abc import Iterator

from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.lost_till_money import Shortages, is_short_by
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.values import replace


def unpaid_credit_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    cards = holdings.views.cards
    bodies = (signed.body for signed in cards.adjustments(Reason.MISSING_TAPS, only=only))
    if not any(body.top_ups_minor > 0 and body.gap != UNFINISHED_TOP_UP for body in bodies):
        return  # So that a wristband's page reads no other account.
    shortages = Shortages(holdings)

    def is_short(posted: ManagerAdjustment) -> bool:
        is_first_decision = posted.number == 1
        return is_first_decision and posted.top_ups_minor > 0 and (shortages.beside(posted) or 0) > 0

    decided = find_decided(holdings, is_short)
    doubted = {posted: taps.maybe_unpaid_minor for taps, posted in decided if taps.maybe_unpaid_minor}
    for posted, unpaid_minor in doubted.items():
        account = cards.account(posted.card)
        # If only some of them are lacking, the count does not say which.
        is_lacking = is_short_by(shortages.beside(posted) or 0, sum(doubted.values()))
        if not is_lacking or account.balance_minor < unpaid_minor or (only is not None and posted.card not in only):
            continue
        row_id = f"{adjustment_id(posted)}-count"
        chosen = answers.changes.get(row_id, "cancel")
        taken_minor = unpaid_minor if chosen == "cancel" else 0
        revised = replace(
            posted,
            wristband_minor=posted.wristband_minor - taken_minor,
            top_ups_minor=posted.top_ups_minor - taken_minor,
        )
        detail = _("The count lacks {amount}, so a lost till's credit of that amount was no new payment.")
        yield Outcome(
            id=row_id,
            topic=_("Taps at lost devices"),
            card=posted.card,
            detail=detail.format(amount=event_config(holdings.views).currency.format(unpaid_minor)),
            options={"cancel": _("Cancel it"), "keep": _("Keep it")},
            chosen=chosen,
            entries=as_entries([superseding(account, revised)]),
            guest_minor=-taken_minor,
        )
