"""The standard outcomes of what else holds a balance back (spec/closing.md, "Held balances")."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from mesh.core.kinds import Kind
from mesh.office.approvals import find_open_approvals
from mesh.office.closing.outcome import Answers, Outcome, as_entries
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.charges import draft_ticket_charge
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.formats.ticket_code import ticket_number
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.stale_adjustments import is_obsolete_correction, stale_adjustments
from mesh.payments.views.tickets.duplicates import all_duplicates
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding


def reservation_outcomes(holdings: Holdings, answers: Answers) -> Iterator[Outcome]:
    money = event_config(holdings.views).currency.format
    for reserved in find_open_approvals(holdings.views):
        approval = reserved.approval
        release = approval.encode_release()
        yield Outcome(
            id=hashlib.sha256(release).hexdigest()[:12],
            topic="Reserved amounts",
            card=approval.card,
            detail=f"{reserved.device_name} reserved {money(approval.amount_minor)}, but no entry uses it.",
            options={"release": "Release"},
            chosen="release",
            entries=[(Kind.APPROVAL_RELEASE, release)],
            risk_minor=approval.amount_minor,
        )


def ticket_outcomes(holdings: Holdings, answers: Answers) -> Iterator[Outcome]:
    views = holdings.views
    money = event_config(views).currency.format
    for duplicate in list(all_duplicates(views.tickets)):
        if not duplicate.open_minor:
            continue
        row_id = duplicate.load.entry_id.hex()[:12]
        chosen = answers.changes.get(row_id, "charge")
        charge, *cancellations = draft_ticket_charge(holdings, duplicate, Counter())
        if chosen == "waive":
            charge = replace(charge, wristband_minor=0)
        if duplicate.open_minor < 0:
            cause = "was charged, but is valid again"
            options = {"charge": "Give it back"}
        else:
            cause = "was cancelled after it was loaded" if duplicate.cancelled_minor else "was loaded twice"
            options = {"charge": "Take it back", "waive": "Let the guest keep it"}
        yield Outcome(
            id=row_id,
            topic="Ticket credit",
            card=charge.card,
            detail=f"{money(abs(duplicate.open_minor))} of ticket {ticket_number(duplicate.load.body.ticket)} {cause}.",
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(body.card), body) for body in (charge, *cancellations)),
            guest_minor=charge.wristband_minor - sum(earlier.wristband_minor for earlier in duplicate.charges),
        )


def stale_outcomes(holdings: Holdings, answers: Answers) -> Iterator[Outcome]:
    views = holdings.views
    # A correction between two wristbands has two adjustments with one subject, which are decided together.
    by_subject = {stale.body.subject: stale for stale in stale_adjustments(views, holdings.batches, views.tickets)}
    for body, text, _ in by_subject.values():
        row_id = adjustment_id(body)
        if is_obsolete_correction(views.cards, body):
            options = {"cancel": "Cancel it"}
        elif body.reason is Reason.CORRECTION:
            options = {"cancel": "Cancel it", "keep": "Keep it"}
        else:
            options = {"keep": "Keep it", "cancel": "Cancel it"}
        chosen = answers.changes.get(row_id, next(iter(options)))
        parts = [signed.body for signed in views.cards.adjustments(body.reason) if signed.body.subject == body.subject]
        if chosen == "cancel":
            parts = [part.cancelled() for part in parts]
        yield Outcome(
            id=row_id,
            topic="Adjustments that later entries put in doubt",
            card=body.card,
            detail=text,
            options=options,
            chosen=chosen,
            entries=as_entries(superseding(views.cards.account(part.card), part) for part in parts),
            guest_minor=-body.wristband_minor if chosen == "cancel" else 0,
            risk_minor=abs(body.wristband_minor) if "keep" in options else 0,
        )
