"""Adjustments that later entries have put in doubt (accounting rules version 6, docs/spec/adjustments.md).

They stay in effect until a manager acts. Until then the night report and the summary name them, and payouts wait.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import NamedTuple

from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import CancelAdjustment, SettleMissingTaps, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.closes_only import BatchReader
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.adjustments import adjustment_id, latest_adjustments
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.witnesses import Wristbands


class StaleAdjustment(NamedTuple):
    body: ManagerAdjustment
    text: str
    remedy: str


def stale_adjustments(views: DeviceViews, batches: BatchReader, tickets: TicketsView) -> Iterator[StaleAdjustment]:
    """`views` need only the managers' logs. The accounts come from `tickets`."""
    cards, reasons = tickets.cards, (Reason.MISSING_TAPS, Reason.CORRECTION)
    for signed in views.cards.adjustments(*reasons) if rules_of(cards.rules()).finds_stale_adjustments else ():
        body, number = signed.body, wristband_number(signed.body.card)
        if is_obsolete_correction(cards, body):
            text = (
                f"A correction debits wristband {number} for a replacement whose entry has arrived, so it counts twice."
            )
            yield StaleAdjustment(body, text, advise("To undo it, ", CancelAdjustment(adjustment_id(body)), "."))
        elif repeats_recovered_tap(views, cards, body):
            text = f"A correction of wristband {number} matches a tap that was given up and has arrived since."
            cancel = CancelAdjustment(adjustment_id(body))
            remedy = advise("If it was for that tap, ", cancel, ". Otherwise enter it again with the same note.")
            yield StaleAdjustment(body, text, remedy)
        elif tickets.untied_minor(body):
            decided_ms = _time_ms(batches, views.cards.log_ids()[signed.log], signed.seq)
            lists = (
                key for key, one in tickets.lists().items() if _time_ms(batches, one.log_id, one.seq) >= decided_ms
            )
            if any(tickets.credit(one).withdrawn_minor for key in lists for one in tickets.withdrawn_by(key)):
                text = f"Wristband {number} has credit from an unknown ticket, and the shop has cancelled credit since."
                accept = SettleMissingTaps().phrase(
                    wristband=number, decide="accept", note="NOTE", **{"count-as": "ticket"}
                )
                cancel = CancelAdjustment(adjustment_id(body))
                remedy = advise(
                    "If the guest's order was cancelled, ", cancel, ". Otherwise ", accept, " with a new note."
                )
                yield StaleAdjustment(body, text, remedy)


def is_obsolete_correction(cards: Wristbands, body: ManagerAdjustment) -> bool:
    """Return True if this stands in for a lost till's reissue, which was posted as a top-up and has now arrived."""
    is_repayment = body.reason is Reason.CORRECTION and body.wristband_minor < 0 and body.top_ups_minor < 0
    if not is_repayment or not rules_of(cards.rules()).finds_stale_adjustments:
        return False
    accounts = map(cards.account, holders_of(cards, body.card)[1:])
    signed = ((one, account) for account in accounts for one in latest_adjustments(signed_adjustments(account.claims)))
    lapsed = (one.body for one, account in signed if one.entry_id not in {x.entry_id for x in account.adjustments})
    return any(one.may_be_replacement and one.serial == body.serial for one in lapsed)


def repeats_recovered_tap(views: DeviceViews, cards: Wristbands, body: ManagerAdjustment) -> bool:
    """Return True if an unconfirmed correction has the amount of taps that the office lacked at their write-off."""
    if body.reason is not Reason.CORRECTION or not rules_of(cards.rules()).finds_stale_adjustments:
        return False
    signed = (one.body for one in signed_adjustments(cards.account(body.card).claims))
    if replace(body, number=body.number - 1) in signed:
        return False  # A manager has confirmed it.
    sign_offs = (one for one in views.closes.sign_offs() if one.body.type is not SignOffType.RETIRED)
    recovered = {
        tap: tap.delta_minor
        for one in sign_offs
        if body.serial in {None, one.body.serial}
        for card in with_predecessors(cards, body.card)
        for tap in cards.account(card).counted
        if cards.trust.author(cards.log_id(tap)) == one.body.serial
        if tap.seq > one.body.heads.get(cards.log_id(tap), 0) and cards.time_ms(card, tap) <= one.time_ms
    }
    return body.wristband_minor in {*recovered.values(), sum(recovered.values())} - {0}


def is_stale_correction(views: DeviceViews, body: ManagerAdjustment) -> bool:
    return is_obsolete_correction(views.cards, body) or repeats_recovered_tap(views, views.cards, body)


def _stale_corrections(views: DeviceViews, card: bytes) -> list[ManagerAdjustment]:
    """Return those of this wristband, and of any that it replaced."""
    accounts = map(views.cards.account, with_predecessors(views.cards, card))
    return [one.body for account in accounts for one in account.adjustments if is_stale_correction(views, one.body)]


def has_stale_correction(views: DeviceViews, card: bytes) -> bool:
    return bool(_stale_corrections(views, card))


def stale_credit_minor(views: DeviceViews, card: bytes) -> int:
    """Sum the credits that may count twice. Once they are written to a wristband, they can be spent."""
    return sum(max(0, one.wristband_minor) for one in _stale_corrections(views, card))


class UnloadedCredit(NamedTuple):
    never_loaded_minor: int
    untied_minor: int
    """The credit that managers have accepted as loaded from unknown tickets."""
    excess_minor: int
    """The part of that which no ticket's remaining credit covers."""


def unloaded_credit(views: DeviceViews, tickets: TicketsView, is_plain: Callable[[TicketLoad], bool]) -> UnloadedCredit:
    """See :meth:`TicketsView.unloaded_minor` for `is_plain`."""
    untied_minor = sum(tickets.untied_minor(one.body) for one in views.cards.adjustments(Reason.MISSING_TAPS))
    unloaded_minor = tickets.unloaded_minor(is_plain) - untied_minor
    return UnloadedCredit(max(0, unloaded_minor), untied_minor, max(0, -unloaded_minor))


def _time_ms(batches: BatchReader, log_id: bytes, seq: int) -> int:
    return max((int(batch.fields[0][TIME_MS]) for batch in batches(log_id, seq, seq)), default=0)
