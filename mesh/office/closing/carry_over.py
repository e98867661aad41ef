"""Move what an untrusted reissue has left on the old wristband (spec/closing.md, "Not carried over").

It moves only once a manager has said that the till was not stolen, so that no forged reissue of 1.00 wins an account.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import replace

from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope, as_entries
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.untrusted_reissues import accepted_reissues, find_left_behind


def carry_over_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views, cards = holdings.views, holdings.views.cards
    for left in find_left_behind(cards, only):
        old, new = left.card, left.holders[0]
        subject = hashlib.sha256(b"carried over" + old + new).digest()[:HASH_PREFIX_BYTES]
        earlier = (signed.body for signed in cards.account(new).adjustments if signed.body.subject == subject)
        moved_minor = sum(body.wristband_minor for body in earlier)
        tills = {cards.trust.author(cards.log_id(reissue)) for reissue in accepted_reissues(cards.account(old))}
        if not left.is_accepted:
            change_minor, detail = -moved_minor, _("The replacement was rejected, so {amount} returns from {new}.")
        elif tills.issubset(answers.not_stolen):
            change_minor = min(left.amount_minor, assess_payable(views, old, entry_reader(holdings)).amount_minor)
            detail = _("The till was not stolen, so the remaining {amount} moves to the replacement {new}.")
        else:
            continue
        if not change_minor:
            continue
        credit = ManagerAdjustment(
            reason=Reason.CORRECTION,
            subject=subject,
            card=new,
            wristband_minor=moved_minor + change_minor,
            night=current_night(find_nights(views)).number,
            note="Carried over to the replacement",
        )
        debit = replace(credit, card=old, wristband_minor=-credit.wristband_minor)
        amount = event_config(views).currency.format(abs(change_minor))
        yield Outcome(
            id=adjustment_id(debit),
            topic=_("Money on replaced wristbands"),
            card=old,
            other_cards=[new],
            detail=detail.format(amount=amount, new=wristband_number(new)),
            options={"move": _("Move it")},
            chosen="move",
            entries=as_entries(superseding(cards.account(part.card), part) for part in (debit, credit)),
        )
