"""Pay for a lost register's sales that a known clone may hide (spec/adjustments.md, "Sales that a clone hides").

Suppose that one copy of a wristband has spent 5.00 in one write, and another 12.00 in two. A lost bar then leaves a
record that counts 16.00 as spent. It has sold for 11.00 to the first copy, or for 4.00 to the second, and nothing says
which. The gap is posted as 4.00. This pays the trader the other 7.00.

The venue bears that within the guest's one cap, so it follows the reimbursement. The guest is charged for the rest,
like any spending above the cap, because an accomplice's copy could otherwise hide purchases beyond it.
"""

from collections.abc import Iterator
from typing import Final

from mesh.messages import _, sentences
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.adjustments import (
    adjustment_id,
    disputed_gaps_cost_minor,
    hidden_sales_subject,
    superseding,
)
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.replacements import guests_cap_minor
from mesh.values import replace

_OPTIONS: Final = {
    "venue": _("Accept: the venue bears it, up to the cap"),
    "guest": _("Accept, and charge the guest"),
    "reject": _("Reject"),
}


def hidden_sales_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    """The caller folds a row's entries before it takes the next."""
    cards = holdings.views.cards

    def is_undecided(posted: ManagerAdjustment) -> bool:
        account = cards.account(posted.card)
        if posted.gap is None or not any(posted.amounts) or not account.conflicts:
            return False
        return all(signed.body.subject != hidden_sales_subject(posted.subject) for signed in account.adjustments)

    for taps, posted in list(find_decided(holdings, is_undecided, only=only)):
        if taps.hidden_minor:
            yield _draft_row(holdings, answers, posted, taps.hidden_minor)


def _draft_row(holdings: Holdings, answers: Answers, posted: ManagerAdjustment, hidden_minor: int) -> Outcome:
    cards, config = holdings.views.cards, event_config(holdings.views)
    account, money = cards.account(posted.card), config.currency.format
    draft = replace(posted, subject=hidden_sales_subject(posted.subject), top_ups_minor=0)
    row_id = adjustment_id(draft)
    chosen = answers.changes.get(row_id, "venue")

    used_minor = reimbursed_minor(account) + disputed_gaps_cost_minor(account) + max(0, -account.balance_minor)
    room_minor = max(0, guests_cap_minor(cards, posted.card, config.caps.copy_minor) - used_minor)
    accepted_minor = 0 if chosen == "reject" else hidden_minor
    due_minor = accepted_minor if chosen == "guest" else max(0, accepted_minor - room_minor)
    charged_minor = min(due_minor, max(0, account.balance_minor))  # An overdraft would be the venue's too.
    borne_minor = min(accepted_minor - charged_minor, room_minor)
    draft = replace(draft, wristband_minor=-charged_minor, sales_minor=borne_minor + charged_minor)

    doubt = _("If a lost register served another copy of this wristband, it sold for {amount} more.")
    above = _("{amount} is above the cap, so the guest is charged for it.")
    unpaid = _("Neither the cap nor the balance covers {amount} of it, so that is not paid.")
    unpaid_minor = accepted_minor - draft.sales_minor
    return Outcome(
        id=row_id,
        topic=_("Taps at lost devices"),
        card=posted.card,
        detail=sentences(
            doubt.format(amount=money(hidden_minor)),
            above.format(amount=money(charged_minor)) if charged_minor and chosen == "venue" else "",
            unpaid.format(amount=money(unpaid_minor)) if unpaid_minor else "",
        ),
        options=_OPTIONS,
        chosen=chosen,
        entries=as_entries([superseding(account, draft)]),
        guest_minor=-charged_minor,
    )
