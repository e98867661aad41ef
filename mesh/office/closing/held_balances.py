"""The standard outcomes of what else holds a balance back (spec/closing.md, "Held balances").

* An online check reserves money until its tap arrives. If none ever does, the guest gets it back: no entry charged it.
* Ticket credit that was loaded twice, or cancelled, is taken back as far as the balance goes. Nobody paid for it.
* A manager's correction is cancelled once the tap that it stood for has arrived, so that the money counts once.

The hardest case is a payout at a till that then dies. The till reserves a guest's whole 80.00, and its disk is lost.
If the cash left the drawer, releasing the 80.00 pays it twice. If it did not, charging it robs the guest. Only the
treasurer's count can tell, so this is the one row that is left open by default.
"""

import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from mesh.core.kinds import Kind
from mesh.messages import _, sentences
from mesh.office.approvals import awaits_payout, find_open_approvals, may_be_paid_out
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.charges import draft_ticket_charge
from mesh.office.traders.lost_tills import LOST_PAYOUT_NOTE
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.stale_adjustments import is_obsolete_correction, stale_adjustments
from mesh.payments.views.payable import Hold
from mesh.payments.views.tickets.duplicates import all_duplicates, duplicates_on
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding


def reservation_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    money = event_config(holdings.views).currency.format
    for reserved in find_open_approvals(holdings.views, only=only):
        approval = reserved.approval
        row_id = reservation_id(approval)
        row = Outcome(
            id=row_id,
            topic=_("Reserved amounts"),
            card=approval.card,
            detail=_("{device} reserved {amount}, but no entry uses it.").format(
                device=reserved.device_name, amount=money(approval.amount_minor)
            ),
            options={"release": _("Release it to the guest")},
            chosen="release",
            entries=[(Kind.APPROVAL_RELEASE, approval.encode_release())],
            explains=[Hold.RESERVED],
        )
        if reserved.lost_till is not None and may_be_paid_out(holdings, reserved):
            payout = _draft_lost_payout(holdings, approval, reserved.lost_till.serial)
            # Releasing it by default would let a guest who got the cash claim it again.
            options = {OPEN: _("Leave open"), "paid": "The till paid it out in cash", **row.options}
            row = replace(row, options=options, chosen=answers.changes.get(row_id, OPEN))
            if row.chosen == "paid":
                row = replace(row, entries=[*row.entries, *as_entries([payout])], guest_minor=payout.wristband_minor)
            elif row.chosen == OPEN:
                row = replace(row, entries=())
        elif awaits_payout(holdings, reserved):
            # Only a wristband's page gets here, because the closing waits for that till. It must promise no release.
            doubt = _("If that till is written off, the organiser must choose whether it paid this out in cash.")
            row = replace(row, detail=sentences(row.detail, doubt), chosen=OPEN, entries=())
        yield row


def reservation_id(approval: Approval) -> str:
    return _digest(approval).hex()[:12]


def _digest(approval: Approval) -> bytes:
    return hashlib.sha256(approval.encode_release()).digest()[:HASH_PREFIX_BYTES]


def _draft_lost_payout(holdings: Holdings, approval: Approval, serial: int) -> ManagerAdjustment:
    """Return the payout that a till may have made just before it died."""
    return ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=_digest(approval),
        card=approval.card,
        wristband_minor=-approval.amount_minor,
        serial=serial,
        top_ups_minor=-approval.amount_minor,
        night=current_night(find_nights(holdings.views)).number,
        note=LOST_PAYOUT_NOTE,
    )


def ticket_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    money = event_config(views).currency.format
    for duplicate in list(all_duplicates(views.tickets) if only is None else duplicates_on(views.tickets, only)):
        if not duplicate.open_minor:
            continue
        row_id = duplicate.load.entry_id.hex()[:12]
        chosen = answers.changes.get(row_id, "charge")
        charge, *cancellations = draft_ticket_charge(holdings, duplicate, Counter())
        if chosen == "waive":
            charge = replace(charge, wristband_minor=0)
        if duplicate.open_minor < 0:
            detail = _("{amount} of ticket {ticket} was charged, but is valid again.")
            options: dict[str, str] = {"charge": _("Give it back")}
        else:
            cancelled = _("{amount} of ticket {ticket} was cancelled after it was loaded.")
            detail = cancelled if duplicate.cancelled_minor else _("{amount} of ticket {ticket} was loaded twice.")
            options = {"charge": _("Take it back"), "waive": "Let the guest keep it"}
        yield Outcome(
            id=row_id,
            topic=_("Ticket credit"),
            card=charge.card,
            detail=detail.format(
                amount=money(abs(duplicate.open_minor)), ticket=ticket_number(duplicate.load.body.ticket)
            ),
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(body.card), body) for body in (charge, *cancellations)),
            guest_minor=charge.wristband_minor - sum(earlier.wristband_minor for earlier in duplicate.charges),
            explains=[Hold.DUPLICATE_CREDIT, ClaimHold.TICKET_OVERCHARGED],
        )


def stale_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    # A correction between two wristbands has two adjustments with one subject, which are decided together.
    by_subject = {
        stale.body.subject: stale for stale in stale_adjustments(views, holdings.batches, views.tickets, only)
    }
    for body, text, _remedy in by_subject.values():
        row_id = adjustment_id(body)
        if is_obsolete_correction(views.cards, body):
            options: dict[str, str] = {"cancel": _("Cancel it")}
        elif body.reason is Reason.CORRECTION:
            options = {"cancel": _("Cancel it"), "keep": "Keep it"}
        else:
            options = {"keep": _("Keep it"), "cancel": "Cancel it"}
        chosen = answers.changes.get(row_id, next(iter(options)))
        similar = views.cards.adjustments(body.reason, only=only)
        parts = [signed.body for signed in similar if signed.body.subject == body.subject]
        if chosen == "cancel":
            parts = [part.cancelled() for part in parts]
        yield Outcome(
            id=row_id,
            topic=_("Adjustments that later entries put in doubt"),
            card=body.card,
            other_cards={part.card for part in parts},
            detail=text,
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(part.card), part) for part in parts),
            guest_minor=-body.wristband_minor if chosen == "cancel" else 0,
            explains=[ClaimHold.STALE_ADJUSTMENT],
        )
