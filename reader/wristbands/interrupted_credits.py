"""The warning before a credit without receipt that may make up for an interrupted top-up or refund.

Those reach the account by themselves, so the guest would get the money twice (spec/closing.md, "Made good at a till").
"""

from typing import Final

from mesh.messages import _, sentences
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.unfinished_top_ups import is_posted_after_reissue, is_unposted, listed_top_ups
from mesh.payments.views.wristbands.replacements import with_predecessors

WILL_BE_SETTLED: Final = _("The office will settle an interrupted top-up or refund of {amount}.")
IS_IN_ACCOUNT: Final = _("An interrupted top-up or refund of {amount} is in the account: use Sync balance.")


def describe_interrupted_credits(views: DeviceViews, card: bytes, currency: Currency) -> str:
    """Name those that this device knows of, also on a predecessor. Leave out what a manager has rejected."""
    open_minor = credited_minor = 0
    own = set(with_predecessors(views.cards, card))
    for top_up in listed_top_ups(views).values():
        if top_up.tap.card not in own:
            continue
        adjustments = (signed.body for signed in views.cards.account(top_up.tap.card).adjustments)
        decision = next((body for body in adjustments if body.subject == top_up.tap.tap_id), None)
        is_accepted = decision is not None and any(decision.amounts)
        if is_accepted or is_posted_after_reissue(views, top_up):
            credited_minor += top_up.tap.amount_minor
        elif decision is None and is_unposted(views.tickets, top_up):
            open_minor += top_up.tap.amount_minor
    notes = ((WILL_BE_SETTLED, open_minor), (IS_IN_ACCOUNT, credited_minor))
    return sentences(*(note.format(amount=currency.format(minor)) for note, minor in notes if minor))
