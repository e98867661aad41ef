"""Move what an untrusted reissue has left on the old wristband (spec/closing.md, "Not carried over").

The rest follows an accepted reissue, and returns if that is rejected later. A forged one looks the same, so unless the
till was not stolen, only the cap on copies moves by default. Under a cap of 150.00, a forged reissue of 1.00 that a
manager accepts takes 151.00 of an account of 400.00. Rejecting it restores that, and the venue bears what was paid out.
"""

import hashlib
from collections.abc import Iterator
from typing import Final

from mesh.messages import Message, _
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.untrusted_reissues import LeftBehind, accepted_reissues, find_left_behind
from mesh.values import replace

_LABELS: Final = {"move": _("Move it"), "cap": _("Move it up to the cap"), OPEN: _("Leave open")}


def carry_over_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views, cards = holdings.views, holdings.views.cards
    for left in find_left_behind(cards, only):
        old, new = left.card, left.holders[0]
        subject = hashlib.sha256(b"carried over" + old + new).digest()[:HASH_PREFIX_BYTES]
        earlier = (signed.body for signed in cards.account(new).adjustments if signed.body.subject == subject)
        moved_minor = sum(body.wristband_minor for body in earlier)
        detail, changes_minor = _find_moves(holdings, answers, left, moved_minor)
        if not changes_minor["move"]:
            continue
        night = current_night(find_nights(views)).number
        note = "Carried over to the replacement"
        debit = ManagerAdjustment(reason=Reason.CORRECTION, subject=subject, card=old, night=night, note=note)
        row_id = adjustment_id(debit)
        chosen = answers.changes.get(row_id, next(iter(changes_minor)))
        change_minor = changes_minor.get(chosen, 0)
        debit = replace(debit, wristband_minor=-(moved_minor + change_minor))
        credit = replace(debit, card=new, wristband_minor=-debit.wristband_minor)
        parts = (debit, credit) if change_minor else ()
        amount = event_config(views).currency.format(abs(changes_minor["move"]))
        yield Outcome(
            id=row_id,
            topic=_("Money on replaced wristbands"),
            card=old,
            other_cards=[new],
            detail=detail.format(amount=amount, new=wristband_number(new)),
            options={name: _LABELS[name] for name in changes_minor},
            chosen=chosen,
            entries=as_entries(superseding(cards.account(part.card), part) for part in parts),
        )


def _find_moves(
    holdings: Holdings, answers: Answers, left: LeftBehind, moved_minor: int
) -> tuple[Message, dict[str, int]]:
    """Return a row's text, and what each option moves to the replacement. The first option is the standard one."""
    views, cards = holdings.views, holdings.views.cards
    if not left.is_accepted:
        return _("The replacement was rejected, so {amount} returns from {new}."), {"move": -moved_minor}
    rest_minor = min(left.amount_minor, assess_payable(views, left.card, entry_reader(holdings)).amount_minor)
    tills = {cards.trust.author(cards.log_id(reissue)) for reissue in accepted_reissues(cards.account(left.card))}
    if tills.issubset(answers.not_stolen):
        detail = _("The till was not stolen, so the remaining {amount} moves to the replacement {new}.")
        return detail, {"move": rest_minor}
    allowed_minor = event_config(views).caps.copy_minor - moved_minor
    if rest_minor <= allowed_minor:
        return _("The replacement {new} was accepted, so the remaining {amount} moves to it."), {"move": rest_minor}
    detail = _("{amount} remains. A thief may have made the replacement {new}, so by default it gets only the cap.")
    standard = {"cap": allowed_minor} if allowed_minor > 0 else {OPEN: 0}
    return detail, {**standard, "move": rest_minor}
