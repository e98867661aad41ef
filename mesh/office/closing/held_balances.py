"""The standard outcomes of what else holds a balance back (spec/closing.md, "Held balances").

* An online check reserves money until its tap arrives. If none ever does, the guest gets it back: no entry charged it.
* But a lost till's approved replacement has happened if a new wristband shows its credit. The old one gives that up.
* Ticket credit that was loaded twice, or cancelled, is taken back as far as the balance goes. Nobody paid for it.
* A manager's correction is cancelled once the tap that it stood for has arrived, so that the money counts once.

The hardest case is a payout at a till that then dies. The till reserves a guest's whole 80.00, and its disk is lost.
If the cash left the drawer, releasing the 80.00 pays it twice. If it did not, charging it robs the guest. Only the
treasurer's count can tell, so the row is left open until that is entered. It is a payout if just 80.00 is missing.
"""

import hashlib
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from mesh.core.kinds import Kind
from mesh.messages import _, sentences
from mesh.office.approvals import awaits_payout, find_open_approvals, may_be_paid_out
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.lost_till_money import Shortages, is_shortage_of, possible_replacements, repayment_subject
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
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.payable import Hold
from mesh.payments.views.stand_ins import as_stand_in, find_arrivals, is_stand_in
from mesh.payments.views.tickets.duplicates import all_duplicates, duplicates_on
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.payments.views.wristbands.number import wristband_number

_IN_DOUBT: Final = _("Adjustments that later entries put in doubt")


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
        till = reserved.lost_till
        if till is not None and may_be_paid_out(holdings, reserved):
            payout = _draft_lost_payout(holdings, approval, till.serial)
            standard = _judge_payout(approval, Shortages(holdings).beside(payout))
            options = {OPEN: _("Leave open"), "paid": "The till paid it out in cash", **row.options}
            if standard == OPEN:
                row = replace(row, detail=sentences(row.detail, _("The treasurer's count decides this.")))
            row = _with_debit(row, answers, {standard: options[standard], **options}, payout)
        elif till is not None and (credit := _find_replacement(holdings, approval, till.serial)):
            text = _("It was approved to replace this wristband, and {number} shows that credit.")
            row = replace(row, detail=sentences(row.detail, text.format(number=wristband_number(credit.card))))
            options = {"replaced": _("Take it from the old wristband"), **row.options}
            row = _with_debit(row, answers, options, _draft_repayment(holdings, approval, credit))
        elif awaits_payout(holdings, reserved):
            # Only a wristband's page gets here, because the closing waits for that till. It must promise no release.
            doubt = _("If that till is written off, the organiser must choose whether it paid this out in cash.")
            row = replace(row, detail=sentences(row.detail, doubt), chosen=OPEN, entries=())
        yield row


def _with_debit(row: Outcome, answers: Answers, options: Mapping[str, str], debit: ManagerAdjustment) -> Outcome:
    """Return a reservation's row with the alternative that its tap was made. The first option is the standard one."""
    row = replace(row, options=options, chosen=answers.changes.get(row.id, next(iter(options))))
    if row.chosen == OPEN:
        return replace(row, entries=())
    if row.chosen == "release":
        return row
    return replace(row, entries=[*row.entries, *as_entries([debit])], guest_minor=debit.wristband_minor)


def _judge_payout(approval: Approval, shortage_minor: int | None) -> str:
    """A shortage of another amount proves no payout, and doubt charges no guest."""
    if shortage_minor is None:
        return OPEN  # Releasing it now would let a guest who got the cash claim it again.
    return "paid" if is_shortage_of(approval.amount_minor, shortage_minor) else "release"


def _find_replacement(holdings: Holdings, approval: Approval, serial: int) -> ManagerAdjustment | None:
    """Return the first credit that an approved reissue wrote. Without one, the till may have died before the tap."""
    corrections = holdings.views.cards.adjustments(Reason.CORRECTION, only=[approval.card])
    is_repaid = any(body.serial == serial and body.top_ups_minor < 0 for body, *_position in corrections)
    if not approval.is_reissue or is_repaid:
        return None
    fitting = []
    for credit in possible_replacements(holdings.views):
        further_minor = credit.top_ups_minor - approval.amount_minor
        may_include_top_up = credit.gap is not None and credit.gap.last_seq > 1
        if credit.serial in {serial, None} and (further_minor == 0 or (further_minor > 0 and may_include_top_up)):
            fitting.append(credit)
    return min(fitting, key=lambda credit: credit.top_ups_minor, default=None)


def _draft_repayment(holdings: Holdings, approval: Approval, credit: ManagerAdjustment) -> ManagerAdjustment:
    """Undo the top-up, for which the till took no money. The venue bears what the old wristband no longer has."""
    left_minor = max(0, holdings.views.cards.account(approval.card).balance_minor)
    return ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=repayment_subject(credit),
        card=approval.card,
        wristband_minor=-min(left_minor, approval.amount_minor),
        serial=credit.serial,
        top_ups_minor=-approval.amount_minor,
        trader=credit.trader,
        night=credit.night,
        note=f"Replaced by {wristband_number(credit.card)} at a lost till",
    )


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
        stale.body.subject: stale
        for stale in stale_adjustments(views, holdings.batches, views.tickets, only)
        if not is_stand_in(stale.body)
    }
    for body, text, _remedy in by_subject.values():
        row_id = adjustment_id(body)
        if body.reason is Reason.CORRECTION:
            options: dict[str, str] = {"cancel": _("Cancel it")}
        else:
            options = {"keep": _("Keep it"), "cancel": "Cancel it"}
        chosen = answers.changes.get(row_id, next(iter(options)))
        similar = views.cards.adjustments(body.reason, only=only)
        parts = [signed.body for signed in similar if signed.body.subject == body.subject]
        if chosen == "cancel":
            parts = [part.cancelled() for part in parts]
        yield Outcome(
            id=row_id,
            topic=_IN_DOUBT,
            card=body.card,
            other_cards={part.card for part in parts},
            detail=text,
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(part.card), part) for part in parts),
            guest_minor=-body.wristband_minor if chosen == "cancel" else 0,
            explains=[ClaimHold.STALE_ADJUSTMENT],
        )


def stand_in_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    """Cancel each stand-in whose register has further taps. A new one stands in for whatever is still missing."""
    cards = holdings.views.cards
    money = event_config(holdings.views).currency.format
    corrections = (signed.body for signed in cards.adjustments(Reason.CORRECTION, only=only))
    arrivals = (arrival for body in filter(is_stand_in, corrections) for arrival in find_arrivals(cards, body.card))
    for body, arrived_minor in dict.fromkeys(arrivals):
        row_id = adjustment_id(body)
        chosen = answers.changes.get(row_id, "cancel")
        rest = as_stand_in(cards, body, arrived_minor if chosen == "cancel" else 0)
        parts = [body.cancelled(), rest] if rest.wristband_minor else [body.cancelled()]
        detail = _("A correction of {amount} stands in for taps of which {arrived} has arrived.")
        yield Outcome(
            id=row_id,
            topic=_IN_DOUBT,
            card=body.card,
            detail=detail.format(amount=money(abs(body.wristband_minor)), arrived=money(arrived_minor)),
            options={"cancel": _("Cancel that part"), "keep": "Keep it, for another tap"},
            chosen=chosen,
            entries=as_entries(superseding(cards.account(body.card), part) for part in parts),
            guest_minor=rest.wristband_minor - body.wristband_minor,
            explains=[ClaimHold.STALE_ADJUSTMENT],
        )
