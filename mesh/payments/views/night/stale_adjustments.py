"""Adjustments that later entries have put in doubt (spec/adjustments.md, "Stale adjustments").

They stay in effect until a manager acts. Until then the night report and the summary name them, and payouts wait.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from typing import NamedTuple

from mesh.messages import _
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.night_mark import SignOff, SignOffType
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import CancelAdjustment, SettleMissingTaps, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.closes import Signed
from mesh.payments.views.night.closes_only import BatchReader
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import adjustment_id, is_offset, latest_adjustments
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.witnesses import Wristbands

type MayPrecede = Callable[[Wristbands, bytes, Transaction, Signed[SignOff]], bool]
"""Says whether a wristband's tap may have been made before a sign-off."""


class StaleAdjustment(NamedTuple):
    body: ManagerAdjustment
    text: str
    remedy: str


def stale_adjustments(
    views: DeviceViews, batches: BatchReader, tickets: TicketsView, only: Collection[bytes] | None = None
) -> Iterator[StaleAdjustment]:
    """`views` need only the managers' logs. The accounts come from `tickets`. `only` limits the wristbands."""
    cards = tickets.cards
    if not rules_of(cards.rules()).finds_stale_adjustments:
        return
    for signed in views.cards.adjustments(Reason.MISSING_TAPS, Reason.CORRECTION, only=only):
        body = signed.body
        number = wristband_number(body.card)
        if is_obsolete_correction(cards, body):
            text = _(
                "A correction debits wristband {number} for a replacement whose entry has arrived, so it counts twice."
            ).format(number=number)
            yield StaleAdjustment(body, text, advise("To undo it, ", CancelAdjustment(adjustment_id(body)), "."))
        elif repeats_recovered_tap(views, cards, body):
            text = _(
                "A correction of wristband {number} matches a tap that was given up and has arrived since."
            ).format(number=number)
            cancel = CancelAdjustment(adjustment_id(body))
            remedy = advise("If it was for that tap, ", cancel, ". Otherwise enter it again with the same note.")
            yield StaleAdjustment(body, text, remedy)
        elif tickets.untied_minor(body):
            decided_ms = _time_ms(batches, views.cards.log_ids()[signed.log], signed.seq)
            if is_credit_withdrawn_since(decided_ms, batches, tickets):
                text = _(
                    "Wristband {number} has credit from an unknown ticket, and the shop has cancelled credit since."
                ).format(number=number)
                accept = SettleMissingTaps().phrase(
                    wristband=number, decide="accept", note="NOTE", **{"count-as": "ticket"}
                )
                cancel = CancelAdjustment(adjustment_id(body))
                remedy = advise(
                    "If the guest's order was cancelled, ", cancel, ". Otherwise ", accept, " with a new note."
                )
                yield StaleAdjustment(body, text, remedy)


def is_credit_withdrawn_since(time_ms: int, batches: BatchReader, tickets: TicketsView) -> bool:
    """Return True if a ticket list of that time or later withdraws credit that is not known to be loaded."""
    for key, ticket_list in tickets.lists().items():
        if _time_ms(batches, ticket_list.log_id, ticket_list.seq) < time_ms:
            continue
        if any(tickets.credit(ticket).withdrawn_minor for ticket in tickets.withdrawn_by(key)):
            return True
    return False


def is_obsolete_correction(cards: Wristbands, body: ManagerAdjustment) -> bool:
    """Return True if this stands in for a lost till's reissue, which was posted as a top-up and has now arrived."""
    is_repayment = body.reason is Reason.CORRECTION and body.wristband_minor < 0 and body.top_ups_minor < 0
    if not is_repayment or not rules_of(cards.rules()).finds_stale_adjustments:
        return False
    replacements = holders_of(cards, body.card)[1:]
    lapsed = (adjustment for card in replacements for adjustment in _lapsed_adjustments(cards.account(card)))
    return any(adjustment.may_be_replacement and adjustment.serial == body.serial for adjustment in lapsed)


def _lapsed_adjustments(account: WristbandAccount) -> list[ManagerAdjustment]:
    in_effect = {signed.entry_id for signed in account.adjustments}
    latest = latest_adjustments(signed_adjustments(account.claims))
    return [signed.body for signed in latest if signed.entry_id not in in_effect]


def _is_dated_before(cards: Wristbands, card: bytes, tap: Transaction, sign_off: Signed[SignOff]) -> bool:
    return cards.time_ms(card, tap) <= sign_off.time_ms


def repeats_recovered_tap(
    views: DeviceViews, cards: Wristbands, body: ManagerAdjustment, may_precede: MayPrecede = _is_dated_before
) -> bool:
    """Return True if an unconfirmed correction has the amount of one recovered tap, or of all of them together."""
    if body.reason is not Reason.CORRECTION or not rules_of(cards.rules()).finds_stale_adjustments:
        return False
    ever_signed = (signed.body for signed in signed_adjustments(cards.account(body.card).claims))
    if replace(body, number=body.number - 1) in ever_signed:
        return False  # A manager has confirmed it, by signing it twice in a row.
    if not body.wristband_minor or is_offset(cards.account(body.card), body):
        return False
    recovered_minor = [tap.delta_minor for tap in _recovered_taps(views, cards, body, may_precede)]
    return body.wristband_minor in recovered_minor or body.wristband_minor == sum(recovered_minor)


def _recovered_taps(
    views: DeviceViews, cards: Wristbands, correction: ManagerAdjustment, may_precede: MayPrecede
) -> set[Transaction]:
    """Return the guest's taps that were made before a manager closed or wrote off their device, but arrived after."""
    recovered = set()
    for sign_off in views.closes.sign_offs():
        names_other_device = correction.serial not in {None, sign_off.body.serial}
        if sign_off.body.type is SignOffType.RETIRED or names_other_device:
            continue
        for card in with_predecessors(cards, correction.card):
            for tap in cards.account(card).counted:
                log_id = cards.log_id(tap)
                if cards.trust.author(log_id) != sign_off.body.serial:
                    continue
                was_missing = tap.seq > sign_off.body.heads.get(log_id, 0)
                if was_missing and may_precede(cards, card, tap, sign_off):
                    recovered.add(tap)
    return recovered


def cancelled_as_repeats(views: DeviceViews) -> Iterator[ManagerAdjustment]:
    """Yield the cancelled corrections that match a recovered tap. Each may have had another purpose."""
    for cancellation in (signed.body for signed in views.cards.adjustments(Reason.CORRECTION)):
        for body, *_position in signed_adjustments(views.cards.account(cancellation.card).claims):
            is_cancelled = replace(body.cancelled(), number=body.number + 1) == cancellation
            if is_cancelled and repeats_recovered_tap(views, views.cards, body):
                yield body


def is_stale_correction(views: DeviceViews, body: ManagerAdjustment) -> bool:
    return is_obsolete_correction(views.cards, body) or repeats_recovered_tap(views, views.cards, body)


def _stale_corrections(views: DeviceViews, card: bytes) -> list[ManagerAdjustment]:
    """Return those of this wristband, and of any that it replaced."""
    accounts = map(views.cards.account, with_predecessors(views.cards, card))
    adjustments = (signed.body for account in accounts for signed in account.adjustments)
    return [body for body in adjustments if is_stale_correction(views, body)]


def has_stale_correction(views: DeviceViews, card: bytes) -> bool:
    return bool(_stale_corrections(views, card))


def stale_credit_minor(views: DeviceViews, card: bytes) -> int:
    """Sum the credits that may count twice. Once they are written to a wristband, they can be spent."""
    return sum(max(0, body.wristband_minor) for body in _stale_corrections(views, card))


class UnloadedCredit(NamedTuple):
    never_loaded_minor: int
    untied_minor: int
    """The credit that managers have accepted as loaded from unknown tickets."""
    excess_minor: int
    """The part of that which no ticket's remaining credit covers."""


def unloaded_credit(views: DeviceViews, tickets: TicketsView, is_plain: Callable[[TicketLoad], bool]) -> UnloadedCredit:
    """See :meth:`TicketsView.unloaded_minor` for `is_plain`."""
    untied_minor = sum(tickets.untied_minor(signed.body) for signed in views.cards.adjustments(Reason.MISSING_TAPS))
    unloaded_minor = tickets.unloaded_minor(is_plain) - untied_minor
    return UnloadedCredit(
        never_loaded_minor=max(0, unloaded_minor), untied_minor=untied_minor, excess_minor=max(0, -unloaded_minor)
    )


def _time_ms(batches: BatchReader, log_id: bytes, seq: int) -> int:
    return max((int(batch.fields[0][TIME_MS]) for batch in batches(log_id, seq, seq)), default=0)
