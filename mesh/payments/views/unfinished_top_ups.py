"""The torn credits that readers listed when they closed or shut down, and have neither committed nor aborted since.

They are top-ups, and from accounting rules version 6 also voids and refunds: either way, the guest has paid for them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation, Role
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.adjustments import is_offset, posts_top_up_of
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS

_REFUNDS: Final = frozenset({Operation.VOID, Operation.REFUND})


class UnfinishedTopUp(NamedTuple):
    till: DeviceCertificate
    tap: UnfinishedTap
    money: KnownHead | None
    """The head of the till's money log when it first listed the tap."""
    is_ticket: bool = False

    @property
    def serial(self) -> int | None:
        """The register whose takings include it. The ticket shop took the money for a ticket's credit."""
        return None if self.is_ticket else self.till.serial

    @property
    def is_refund(self) -> bool:
        return self.tap.operation not in TOP_UPS


def listed_top_ups(views: DeviceViews) -> dict[bytes, UnfinishedTopUp]:
    """Return all that were ever listed, by tap id. An event without adjustments has none."""
    rules = rules_of(views.money_rules())
    if not rules.has_adjustments:
        return {}
    listed: dict[bytes, UnfinishedTopUp] = {}
    for till in views.devices.all():
        operations = set[int]()
        if Role.TILL in till.roles:
            operations.update(TOP_UPS)
        if rules.drafts_unfinished_refunds:
            operations.update(_REFUNDS)
        if not operations:
            continue
        for end in views.closes.in_order(views.closes.shutdowns(till.serial)):
            for tap in end.body.unfinished:
                if tap.operation not in operations or not tap.amount_minor:
                    continue
                is_ticket = rules.recognises_cashless_credits and bool(views.tickets.loads_by_tap(tap.card, tap.tap_id))
                listed.setdefault(tap.tap_id, UnfinishedTopUp(till, tap, end.body.money, is_ticket))
    return listed


def unfinished_top_ups(
    views: DeviceViews, tickets: TicketsView | None = None, *, with_posted: bool = False
) -> Iterator[UnfinishedTopUp]:
    """Yield those that await a manager's decision, and with `with_posted` also those that have one."""
    tickets = tickets or views.tickets  # The ledger passes its own, because its views have no taps.
    for tap_id, top_up in sorted(listed_top_ups(views).items()):
        adjustments = [signed.body for signed in tickets.cards.account(top_up.tap.card).adjustments]
        if _is_finished(tickets, top_up.tap) or any(_is_posted_with_gap(top_up, body) for body in adjustments):
            continue
        is_decided = any(body.subject == tap_id for body in adjustments)
        if with_posted or not is_decided:
            yield top_up


def is_entered_again(views: DeviceViews, top_up: UnfinishedTopUp) -> bool:
    """Return True if the office or another till has credited the same amount. Its own till would have ended the tap."""
    cards = views.cards
    for card in holders_of(cards, top_up.tap.card):
        for body, *_ in cards.account(card).adjustments:
            is_other_attempt = body.gap == UNFINISHED_TOP_UP and body.top_ups_minor > 0 and not top_up.is_refund
            is_correction = body.reason is Reason.CORRECTION and not is_offset(cards.account(card), body)
            may_repeat = is_correction or (is_other_attempt and body.subject != top_up.tap.tap_id)
            if may_repeat and body.wristband_minor == top_up.tap.amount_minor:
                return True
    if top_up.is_refund or top_up.is_ticket:
        return False
    return _next_top_up_minor(views, top_up) == top_up.tap.amount_minor


def _next_top_up_minor(views: DeviceViews, top_up: UnfinishedTopUp) -> int | None:
    """A torn tap has no time. It follows the newest record that its till is known to have seen on the wristband."""
    cards = views.cards
    seen_seq = _last_seen_seq(views, top_up)
    for card in holders_of(cards, top_up.tap.card):
        counted = cards.account(card).counted
        for seq, tap in sorted((decode_record(written).seq, tap) for tap, written in cards.taps(card)):
            is_later = card != top_up.tap.card or seq > seen_seq
            is_paid_top_up = tap.operation in TOP_UPS and not views.tickets.loads_by_tap(card, tap.tap_id)
            if is_later and is_paid_top_up and tap in counted:
                return tap.amount_minor
    return None


def _last_seen_seq(views: DeviceViews, top_up: UnfinishedTopUp) -> int:
    if top_up.tap.operation is Operation.ISSUE:
        return 0
    cards = views.cards
    log_ids = cards.log_ids()
    own_logs = views.trust.logs_of(top_up.till.serial)
    taps = (item for item in cards.taps(top_up.tap.card) if item[0].operation != MOVED_AWAY)
    written = [record for tap, record in taps if log_ids[tap.log] in own_logs]
    sighted = cards.sightings.records(top_up.tap.card, lambda entry: log_ids[entry.log] in own_logs)
    return max((decode_record(record[:RECORD_BYTES]).seq for record in (*written, *sighted)), default=1)


def _is_finished(tickets: TicketsView, tap: UnfinishedTap) -> bool:
    """Return True if a tap was aborted or committed since, or its ticket has the credit back."""
    if tickets.cards.is_tap_aborted(tap.tap_id):
        return True
    is_committed = any(txn.tap_id == tap.tap_id for txn, _ in tickets.cards.taps(tap.card))
    return is_committed or tickets.is_load_over(tap.card, tap.tap_id)


def _is_posted_with_gap(top_up: UnfinishedTopUp, body: ManagerAdjustment) -> bool:
    """Return True if an adjustment fills a gap whose records show such a credit at that register."""
    if not top_up.is_refund:
        return posts_top_up_of(body, top_up.serial)
    fills_gap = body.gap not in {None, UNFINISHED_TOP_UP}
    return fills_gap and body.serial == top_up.serial and body.wristband_minor > 0
