"""Credit that was loaded more than once, and the wristbands that must not spend it or be paid it.

One load keeps each part of the credit: one that was already paid out in cash, or else the earliest. The others are held
back until a manager charges them, and may choose differently. Clocks decide only that hold, and never change a balance.
From rules version 6, credit that the shop cancelled after it was loaded counts as a duplicate of the last loads.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.tickets.credit import SignedLoad, split_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import replacements, with_predecessors, with_successors
from mesh.payments.views.wristbands.top_up_voids import find_top_up_voids
from mesh.payments.views.wristbands.witnesses import Wristbands


class Duplicate(NamedTuple):
    """A load that repeats another, or that was charged as if it did."""

    load: SignedLoad
    amount_minor: int
    charges: tuple[ManagerAdjustment, ...]
    """The manager's adjustments for it, on its wristband or on a replacement."""
    cancelled_minor: int = 0
    """The part of the amount that repeats no load, but was cancelled."""

    @property
    def open_minor(self) -> int:
        """The amount that awaits a manager. Negative if a void or a cutoff has left a charge without its cause."""
        return self.amount_minor + sum(charge.top_ups_minor for charge in self.charges)

    @property
    def refundable_minor(self) -> int:
        """What the charges have taken from the guest beyond the amount. The venue bore the rest of them."""
        return max(0, -sum(charge.wristband_minor for charge in self.charges) - self.amount_minor)


def find_duplicates(tickets: TicketsView, ticket: bytes, keep: bytes = b"") -> list[Duplicate]:
    """Return a ticket's duplicates. The loads of the wristband `keep`, or of those that it replaced, come first."""
    cards, credit = tickets.cards, tickets.credit(ticket)
    charges = {load: tuple(_charges(cards, load)) for load in tickets.signed_loads(ticket)}

    def precedence(load: SignedLoad) -> tuple[bool, bool, bool]:
        holders = holders_of(cards, load.body.card)
        return keep not in holders, bool(charges[load]), not _was_paid_in_cash(cards, holders)

    repeated, cancelled = split_duplicates(sorted(credit.loads, key=precedence)), dict[SignedLoad, int]()
    for load in reversed(repeated) if tickets.holds_cancelled_credit else ():
        cancelled[load] = min(load.body.amount_minor - repeated[load], credit.cancelled_minor - sum(cancelled.values()))
    found = (
        Duplicate(load, repeated.get(load, 0) + cancelled.get(load, 0), made, cancelled.get(load, 0))
        for load, made in charges.items()
    )
    return [one for one in found if one.charges or one.amount_minor]


def all_duplicates(tickets: TicketsView, keep: bytes = b"") -> Iterator[Duplicate]:
    for ticket in tickets.doubtful_tickets():
        yield from find_duplicates(tickets, ticket, keep)


def held_duplicates(tickets: TicketsView, card: bytes) -> list[Duplicate]:
    """Return the uncharged duplicates on a wristband, including those that a reissue has moved to it."""
    return [
        duplicate
        for member in with_predecessors(tickets.cards, card)
        for ticket in tickets.doubtful_tickets_of(member)
        for duplicate in find_duplicates(tickets, ticket)
        if duplicate.load.body.card == member and duplicate.open_minor > 0
    ]


def shares_credit(tickets: TicketsView, card: bytes) -> bool:
    """Return True if a ticket that was loaded onto this wristband has an uncharged duplicate, here or elsewhere."""
    repeated = (one for member in with_predecessors(tickets.cards, card) for one in tickets.doubtful_tickets_of(member))
    return any(duplicate.open_minor > 0 for ticket in repeated for duplicate in find_duplicates(tickets, ticket))


def holders_of(cards: Wristbands, card: bytes) -> list[bytes]:
    """Return a wristband and its replacements, oldest first."""
    return [card, *with_successors(cards, replacements(cards, card, outgoing_reissues(cards.account(card))), card)]


def left_with_holders(cards: Wristbands, card: bytes) -> int:
    """Return the posted balance that a wristband and its replacements have together."""
    return max(0, sum(cards.account(one).balance_minor for one in holders_of(cards, card)))


def _charges(cards: Wristbands, load: SignedLoad) -> Iterator[ManagerAdjustment]:
    for holder in holders_of(cards, load.body.card):
        for body, *_ in cards.account(holder).adjustments:
            if body.reason is Reason.DUPLICATE_CREDIT and body.subject == load.entry_id and any(body.amounts):
                yield body


def _was_paid_in_cash(cards: Wristbands, holders: Iterable[bytes]) -> bool:
    for holder in holders:
        payouts = {tap for tap in cards.account(holder).counted if tap.operation == Operation.PAYOUT}
        if payouts and payouts - find_top_up_voids((tap, decode_record(one)) for tap, one in cards.taps(holder)):
            return True
    return False
