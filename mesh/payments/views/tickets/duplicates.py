"""Credit that was loaded more than once, and the wristbands that must not spend it or be paid it.

The load with the strongest claim keeps each part of the credit: a manager's choice, then an uncharged load, then one
that was paid out in cash, then the earliest. The others are held back until a manager charges them. Clocks decide only
that hold, and never change a balance. From rules version 6, credit that the shop cancelled after it was loaded counts
as a duplicate too, of the loads with the weakest claims.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit, split_duplicates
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
        charged_minor = -sum(charge.top_ups_minor for charge in self.charges)
        return self.amount_minor - charged_minor

    @property
    def refundable_minor(self) -> int:
        """What the charges have taken from the guest beyond the amount. The venue bore the rest of them."""
        taken_minor = -sum(charge.wristband_minor for charge in self.charges)
        return max(0, taken_minor - self.amount_minor)


def find_duplicates(tickets: TicketsView, ticket: bytes, keep: bytes = b"") -> list[Duplicate]:
    """Return a ticket's duplicates (spec/money.md, "Ticket credit").

    The loads of the wristband `keep`, or of those that it replaced, come first.

    A ticket's 50.00 is loaded onto wristband A, and later onto B. B then has a duplicate of 50.00. If the shop lowers
    the credit to 30.00, A has one of 20.00 too. Had only B been paid out in cash, A would have 50.00, and B 20.00.
    """
    cards = tickets.cards
    credit = tickets.credit(ticket)
    # This includes the loads that no longer count, since their charges must be cancelled.
    charges = {load: tuple(_charges(cards, load)) for load in tickets.signed_loads(ticket)}

    def claim_to_credit(load: SignedLoad) -> tuple[bool, bool, bool]:
        holders = holders_of(cards, load.body.card)
        is_chosen = keep in holders
        is_uncharged = not charges[load]
        return is_chosen, is_uncharged, _was_paid_in_cash(cards, holders)

    strongest_first = sorted(credit.loads, key=claim_to_credit, reverse=True)  # Equal claims stay oldest first.
    repeated = split_duplicates(strongest_first)
    cancelled = _allocate_cancelled(credit, repeated) if tickets.holds_cancelled_credit else {}

    duplicates = []
    for load, own_charges in charges.items():
        cancelled_minor = cancelled.get(load, 0)
        amount_minor = repeated.get(load, 0) + cancelled_minor
        if amount_minor or own_charges:
            duplicates.append(Duplicate(load, amount_minor, own_charges, cancelled_minor))
    return duplicates


def _allocate_cancelled(credit: TicketCredit, repeated: dict[SignedLoad, int]) -> dict[SignedLoad, int]:
    """Take the cancelled credit from the parts of the loads that repeat no other, weakest claim first.

    `repeated` has the strongest claim first.
    """
    cancelled = dict[SignedLoad, int]()
    remaining_minor = credit.cancelled_minor
    for load, repeated_minor in reversed(repeated.items()):
        unrepeated_minor = load.body.amount_minor - repeated_minor
        cancelled[load] = min(unrepeated_minor, remaining_minor)
        remaining_minor -= cancelled[load]
    return cancelled


def all_duplicates(tickets: TicketsView, keep: bytes = b"") -> Iterator[Duplicate]:
    for ticket in tickets.doubtful_tickets():
        yield from find_duplicates(tickets, ticket, keep)


def held_duplicates(tickets: TicketsView, card: bytes) -> list[Duplicate]:
    """Return the uncharged duplicates on a wristband, including those that a reissue has moved to it."""
    duplicates = duplicates_on(tickets, with_predecessors(tickets.cards, card))
    return [duplicate for duplicate in duplicates if duplicate.open_minor > 0]


def duplicates_on(tickets: TicketsView, cards: Iterable[bytes]) -> Iterator[Duplicate]:
    """Yield the duplicates that were loaded onto these wristbands."""
    for card in cards:
        for ticket in tickets.doubtful_tickets_of(card):
            yield from (duplicate for duplicate in find_duplicates(tickets, ticket) if duplicate.load.body.card == card)


def shares_credit(tickets: TicketsView, card: bytes) -> bool:
    """Return True if a ticket that was loaded onto this wristband has an uncharged duplicate, here or elsewhere."""
    return any(
        duplicate.open_minor > 0
        for member in with_predecessors(tickets.cards, card)
        for ticket in tickets.doubtful_tickets_of(member)
        for duplicate in find_duplicates(tickets, ticket)
    )


def holders_of(cards: Wristbands, card: bytes) -> list[bytes]:
    """Return a wristband and its replacements, oldest first."""
    return [card, *with_successors(cards, replacements(cards, card, outgoing_reissues(cards.account(card))), card)]


def left_with_holders(cards: Wristbands, card: bytes) -> int:
    """Return the posted balance that a wristband and its replacements have together."""
    return max(0, sum(cards.account(holder).balance_minor for holder in holders_of(cards, card)))


def _charges(cards: Wristbands, load: SignedLoad) -> Iterator[ManagerAdjustment]:
    for holder in holders_of(cards, load.body.card):
        for body, *_ in cards.account(holder).adjustments:
            if body.reason is Reason.DUPLICATE_CREDIT and body.subject == load.entry_id and any(body.amounts):
                yield body


def _was_paid_in_cash(cards: Wristbands, holders: Iterable[bytes]) -> bool:
    for holder in holders:
        payouts = {tap for tap in cards.account(holder).counted if tap.operation == Operation.PAYOUT}
        if not payouts:
            continue
        # The void of a top-up is signed as a payout, but does not pay out the balance.
        voids = find_top_up_voids((tap, decode_record(written)) for tap, written in cards.taps(holder))
        if payouts - voids:
            return True
    return False
