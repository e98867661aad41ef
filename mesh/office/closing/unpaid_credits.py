"""Take back a lost till's credit for which the count shows that nobody paid (spec/adjustments.md, "Unpaid credits").

A balance sync of 20.00 leaves the same record as a top-up of 20.00, and so may a top-up that was cancelled, or that
another till has kept. The guest is credited, because an equal amount proves nothing. A count that lacks 20.00 does.
"""

from collections.abc import Iterator

from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.lost_till_money import find_unpaid_credits
from mesh.office.payouts.planning import event_config
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.values import replace


def unpaid_credit_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    for posted, unpaid_minor in find_unpaid_credits(holdings, only).lacking.items():
        account = holdings.views.cards.account(posted.card)
        if account.balance_minor < unpaid_minor:  # An earlier row has taken it.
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
