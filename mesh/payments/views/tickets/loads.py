"""Whether a load is posted, interrupted or ended (spec/tickets.md, "Loads").

A TICKET_LOAD precedes its write, and moves no money. What became of it is read from the wristband's account, so that
aborts, cutoffs and managers' decisions about its tap need no rules of their own here.
"""

from collections.abc import Collection, Iterable

from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace


def resolve_loads(cards: Wristbands, credit: TicketCredit, signed: Iterable[SignedLoad]) -> TicketCredit:
    """Return the credit with its posted and its interrupted loads. `signed` has all loads and voids, oldest first."""
    posted = dict[bytes, SignedLoad]()
    interrupted = list[SignedLoad]()
    for load in signed:
        if _is_posted(cards, load):
            posted.setdefault(load.body.written, load)  # A restored till may write the same record again.
        elif load.body.amount_minor > 0 and _may_be_written(cards, load):
            interrupted.append(load)
    return replace(credit, loads=_apply_voids(posted.values()), interrupted=tuple(interrupted))


def _apply_voids(posted: Collection[SignedLoad]) -> tuple[SignedLoad, ...]:
    """Return the loads that remain after each void has ended the latest one that it matches."""
    loads = [load for load in posted if load.body.amount_minor > 0]
    voids = [load.body for load in posted if load.body.amount_minor < 0]
    for void in voids:
        matching = [load for load in loads if _can_void(void, load.body)]
        if matching:
            loads.remove(max(matching, key=lambda load: load.body.write_seq))
    return tuple(loads)


def _can_void(void: TicketLoad, load: TicketLoad) -> bool:
    is_same_part = load.start_minor == void.start_minor and load.amount_minor == -void.amount_minor
    return is_same_part and load.card == void.card and load.write_seq < void.write_seq


def _is_posted(cards: Wristbands, load: SignedLoad) -> bool:
    """Return True if the account has the load, by a valid tap of the same till or by a manager's adjustment."""
    body = load.body
    account = cards.account(body.card)
    for tap in account.counted:
        if tap.tap_id == body.tap_id and tap.written == body.written and tap.delta_minor == body.amount_minor:
            # Otherwise, a stolen till could pass another till's cash top-up off as a duplicate.
            return cards.trust.author(cards.log_id(tap)) == cards.trust.author(load.log_id)
    return any(_decides(signed.body, body) and _accepts(signed.body, body) for signed in account.adjustments)


def _may_be_written(cards: Wristbands, load: SignedLoad) -> bool:
    """Return True if a load that is not posted may still turn out to be on its wristband."""
    body = load.body
    if not cards.trust.counts(load.log_id, load.seq, load.entry_id):
        return False
    if cards.is_tap_aborted(body.tap_id):
        return False
    if any(_decides(signed.body, body) for signed in cards.account(body.card).adjustments):
        return False
    return not is_counter_used(cards, body)


def is_counter_used(cards: Wristbands, load: TicketLoad) -> bool:
    """Return True if a stored tap, the load's own or another, wrote the record with the load's counter."""
    records = (written for tap, written in cards.taps(load.card) if tap.operation != MOVED_AWAY)
    return any(decode_record(written).seq == load.write_seq for written in records)


def _decides(adjustment: ManagerAdjustment, load: TicketLoad) -> bool:
    """Return True if a manager has posted or rejected the load's tap, whose entry is missing or untrusted."""
    if adjustment.gap == UNFINISHED_TOP_UP:
        return adjustment.subject == load.tap_id
    if not adjustment.posts_taps:
        return False
    return adjustment.subject == load.written or adjustment.covers(load.written, load.write_seq)


def _accepts(adjustment: ManagerAdjustment, load: TicketLoad) -> bool:
    """Return True if an adjustment that decides the load posts it. Amounts of zero reject it."""
    is_void = load.amount_minor < 0
    gap = adjustment.gap
    if gap is not None and gap.first_seq < gap.last_seq:
        # It states only the sum of several taps, whose sign says nothing about this one.
        return not is_void and any(adjustment.amounts)
    if is_void:
        return adjustment.wristband_minor < 0
    return adjustment.wristband_minor > 0
