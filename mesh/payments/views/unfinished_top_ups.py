"""The torn credits that readers have listed, and have neither committed nor aborted since.

They are top-ups, and from accounting rules version 6 also voids and refunds: either way, the guest has paid for them.
A reader lists them when it closes or shuts down. A till also lists a top-up as soon as staff say that they kept its
payment, so the guest is credited even if that till never closes.
"""

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation, Role
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.stand_ins import is_stand_in
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import is_offset, posts_credit_of
from mesh.payments.views.wristbands.late_purchases import ancestry
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.witnesses import Wristbands

_REFUNDS: Final = frozenset({Operation.VOID, Operation.REFUND})


class LogPosition(NamedTuple):
    log_id: bytes
    seq: int


class UnfinishedTopUp(NamedTuple):
    till: DeviceCertificate
    tap: UnfinishedTap
    money: KnownHead | None
    """The head of the till's money log when it first listed the tap."""
    is_ticket: bool = False
    kept: KeptTopUp | None = None
    """None if staff did not answer, or the till's release logs no answer. Otherwise `money` is that entry."""
    deposits_minor: int | None = None
    """The returned deposits in a refund. None if an earlier release listed it."""

    @property
    def cash_position(self) -> LogPosition | None:
        """Where the till's drawer got the cash, if staff say that it did."""
        if self.kept is None or self.money is None or not self.kept.cash_minor:
            return None
        return LogPosition(self.money.log_id, self.money.seq)

    @property
    def serial(self) -> int | None:
        """The register whose takings include it. The ticket shop took the money for a ticket's credit."""
        return None if self.is_ticket else self.till.serial

    @property
    def is_refund(self) -> bool:
        return self.tap.operation not in TOP_UPS

    @property
    def is_owed_rest(self) -> bool:
        """True for the rest of a refund that staff have put off. It wrote nothing."""
        return self.tap.operation is Operation.VOID and self.deposits_minor is not None


def kept_top_ups(views: DeviceViews, serial: int | None = None) -> dict[bytes, UnfinishedTopUp]:
    """Return those for which staff ever answered "kept", at one till or at all, by tap id."""
    if not rules_of(views.money_rules()).has_adjustments:
        return {}
    if not views.archive_format.reads_kept_top_ups:  # An upgraded till's entries may be in an older office's archive.
        return {}
    listed: dict[bytes, UnfinishedTopUp] = {}
    for entry, kept in views.kept_top_ups.trusted(serial):
        till = views.closes.geneses[entry.log_id].certificate
        listed.setdefault(kept.tap.tap_id, UnfinishedTopUp(till, kept.tap, entry, kept=kept))
    return listed


def listed_top_ups(views: DeviceViews) -> dict[bytes, UnfinishedTopUp]:
    """Return all that were ever listed, by tap id. An event without adjustments has none."""
    rules = rules_of(views.money_rules())
    if not rules.has_adjustments:
        return {}
    listed = kept_top_ups(views)
    for till in views.devices.all():
        operations = set[int]()
        if Role.TILL in till.roles:
            operations.update(TOP_UPS)
        if rules.drafts_unfinished_refunds:
            operations.update(_REFUNDS)
        if not operations:
            continue
        deposits = views.closes.unfinished_deposits(till.serial)
        for end in views.closes.in_order(views.closes.shutdowns(till.serial)):
            for tap in end.body.unfinished:
                if tap.operation not in operations or not tap.amount_minor:
                    continue
                is_ticket = rules.recognises_cashless_credits and bool(views.tickets.loads_by_tap(tap.card, tap.tap_id))
                top_up = UnfinishedTopUp(till, tap, end.body.money, is_ticket, deposits_minor=deposits.get(tap.tap_id))
                listed.setdefault(tap.tap_id, top_up)
    return listed


def unfinished_top_ups(
    views: DeviceViews,
    tickets: TicketsView | None = None,
    *,
    with_posted: bool = False,
    only: Collection[bytes] | None = None,
) -> Iterator[UnfinishedTopUp]:
    """Yield those that await a manager's decision or a till's completion, and with `with_posted` also the others.

    `only` limits the search to some wristbands.
    """
    tickets = tickets or views.tickets  # The ledger passes its own, because its views have no taps.
    for _, top_up in sorted(listed_top_ups(views).items()):
        if only is not None and top_up.tap.card not in only:
            continue
        if not is_unposted(tickets, top_up):
            continue
        if with_posted or adjustment_for(tickets.cards, top_up) is None:
            yield top_up


def adjustment_for(cards: Wristbands, top_up: UnfinishedTopUp) -> ManagerAdjustment | None:
    """Return the manager's decision or the till's completion that is in effect."""
    adjustments = (signed.body for signed in cards.account(top_up.tap.card).adjustments)
    return next((body for body in adjustments if body.subject == top_up.tap.tap_id), None)


def is_unposted(tickets: TicketsView, top_up: UnfinishedTopUp) -> bool:
    """Return False if its till has ended the tap since, or a manager has posted it as a part of a gap."""
    if _is_finished(tickets, top_up.tap):
        return False
    account = tickets.cards.account(top_up.tap.card)
    return not any(_is_posted_with_gap(account, top_up, signed.body) for signed in account.adjustments)


def is_posted_after_reissue(views: DeviceViews, top_up: UnfinishedTopUp) -> bool:
    """Return True if its till has committed it, but the balance was moved to a new wristband without it."""
    account = views.cards.account(top_up.tap.card)
    commits = [tap.written for tap in account.counted if tap.tap_id == top_up.tap.tap_id]
    writers = {tap.written: tap for tap in account.history}
    moved = (ancestry(reissue.consumed, writers) for reissue in outgoing_reissues(account))
    return bool(commits) and any(records.isdisjoint(commits) for records in moved)


def is_corrected_at_till(views: DeviceViews, top_up: UnfinishedTopUp) -> bool:
    """Return True if a manager's correction has already given the guest this money out of that very till."""
    return any(
        body.reason is Reason.CORRECTION and not is_offset(views.cards.account(body.card), body)
        for body in _equal_credits(views, top_up)
        if body.serial == top_up.till.serial and not is_stand_in(body)
    )


def find_repeats(views: DeviceViews, top_up: UnfinishedTopUp) -> list[LogPosition | None]:
    """Find the top-ups that may be this one, entered again. Its own till would have ended the tap first.

    Return where each one's payment was recorded, or None if no drawer is known to have it.
    """
    if top_up.is_refund:
        return []
    kept = kept_top_ups(views)
    repeats = [
        kept[body.subject].cash_position if body.subject in kept else None
        for body in _equal_credits(views, top_up)
        if body.gap == UNFINISHED_TOP_UP and body.top_ups_minor > 0 and body.subject != top_up.tap.tap_id
    ]
    following = None if top_up.is_ticket else _next_top_up(views, top_up)
    if following is not None and following.amount_minor == top_up.tap.amount_minor:
        repeats.append(LogPosition(views.cards.log_id(following), following.seq))
    return repeats


def _equal_credits(views: DeviceViews, top_up: UnfinishedTopUp) -> Iterator[ManagerAdjustment]:
    """Yield the adjustments that credit its amount to the wristband or to a replacement."""
    for card in holders_of(views.cards, top_up.tap.card):
        for body, *_ in views.cards.account(card).adjustments:
            if body.wristband_minor == top_up.tap.amount_minor:
                yield body


def _next_top_up(views: DeviceViews, top_up: UnfinishedTopUp) -> Transaction | None:
    """A torn tap has no time. It follows the newest record that its till is known to have seen on the wristband."""
    cards = views.cards
    seen_seq = _last_seen_seq(views, top_up)
    for card in holders_of(cards, top_up.tap.card):
        counted = cards.account(card).counted
        for seq, tap in sorted((decode_record(written).seq, tap) for tap, written in cards.taps(card)):
            is_later = card != top_up.tap.card or seq > seen_seq
            is_paid_top_up = tap.operation in TOP_UPS and not views.tickets.loads_by_tap(card, tap.tap_id)
            if is_later and is_paid_top_up and tap in counted:
                return tap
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


def _is_posted_with_gap(account: WristbandAccount, top_up: UnfinishedTopUp, body: ManagerAdjustment) -> bool:
    """Return True if an adjustment fills a gap whose records show such a credit at that register."""
    if body.top_ups_minor > 0 and (not top_up.is_refund or rules_of(account.rules).keeps_torn_top_ups):
        return posts_credit_of(account, body, top_up.serial, top_up.tap.amount_minor, is_refund=top_up.is_refund)
    fills_gap = body.gap not in {None, UNFINISHED_TOP_UP}
    return (
        top_up.is_refund
        and not top_up.is_owed_rest
        and fills_gap
        and body.serial == top_up.serial
        and body.wristband_minor > 0
    )
