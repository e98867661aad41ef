"""Adjustments that later entries have put in doubt (spec/adjustments.md, "Stale adjustments").

They stay in effect until a manager acts. Until then the night report and the summary name them, and payouts wait.
"""

from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from mesh.messages import _
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import CancelAdjustment, SettleDoubts, SettleMissingTaps, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.closes_only import BatchReader
from mesh.payments.views.stand_ins import find_arrivals, is_stand_in
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import adjustment_id, latest_adjustments
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.statement import AccountStatement
from mesh.payments.views.wristbands.witnesses import Wristbands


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
        elif _arrived_minor(cards, body):
            text = _("A correction of wristband {number} stands in for a tap that has arrived, so it counts twice.")
            yield StaleAdjustment(body, text.format(number=number), advise("To undo it, ", SettleDoubts(), "."))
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
    is_debit = bool(body.card) and body.wristband_minor <= 0
    is_repayment = body.reason is Reason.CORRECTION and is_debit and body.top_ups_minor < 0
    if not is_repayment or not rules_of(cards.rules()).finds_stale_adjustments:
        return False
    replacements = holders_of(cards, body.card)[1:]
    lapsed = (adjustment for card in replacements for adjustment in _lapsed_adjustments(cards.account(card)))
    return any(adjustment.may_be_replacement and adjustment.serial == body.serial for adjustment in lapsed)


def _lapsed_adjustments(account: WristbandAccount) -> list[ManagerAdjustment]:
    in_effect = {signed.entry_id for signed in account.adjustments}
    latest = latest_adjustments(signed_adjustments(account.claims))
    return [signed.body for signed in latest if signed.entry_id not in in_effect]


def _arrived_minor(cards: Wristbands, body: ManagerAdjustment) -> int:
    """Return how much of a stand-in counts twice."""
    arrivals = find_arrivals(cards, body.card) if is_stand_in(body) else ()
    return sum(arrival.arrived_minor for arrival in arrivals if arrival.stand_in == body)


def is_stale_correction(views: DeviceViews, body: ManagerAdjustment) -> bool:
    return is_obsolete_correction(views.cards, body) or _arrived_minor(views.cards, body) > 0


def _adjustments(views: DeviceViews, card: bytes) -> list[ManagerAdjustment]:
    """Return those of this wristband, and of any that it replaced."""
    return [signed.body for signed in views.cards.adjustments(only=with_predecessors(views.cards, card))]


def has_stale_correction(views: DeviceViews, card: bytes) -> bool:
    return any(is_stale_correction(views, body) for body in _adjustments(views, card))


def stale_credit_minor(views: DeviceViews, card: bytes, statement: AccountStatement) -> int:
    """Sum the credits that may count twice. Once they are written to a wristband, they can be spent."""
    has_gaps = statement.has_gaps or statement.unposted_minor != 0  # A correction may stand in for one.
    bodies = _adjustments(views, card)
    doubted = (body for body in bodies if is_stale_correction(views, body) or (has_gaps and is_stand_in(body)))
    return sum(max(0, body.wristband_minor) for body in doubted)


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
