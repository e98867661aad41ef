"""What became of the imported credit, and which of it can be refunded in the shop."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

from mesh.office.manager import manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.evidence import find_possible_rebookings, find_uncovered_loads
from mesh.office.tickets.orders import ShopOrders, load_orders
from mesh.office.tickets.shop_list import Place
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, Reason
from mesh.payments.entries.ticket import TicketLoad
from mesh.payments.formats.currency import Currency
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.night.stale_adjustments import unloaded_credit
from mesh.payments.views.ticket_tills import loading_tills, lost_tills, tills_in_service
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit
from mesh.payments.views.tickets.duplicates import Duplicate, all_duplicates, find_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.losses import LossReason, explain_losses
from mesh.payments.views.wristbands.number import wristband_number

MAY_BE_REBOOKED: Final = "the shop may have rebooked it"


class Fate(StrEnum):
    """Why a part of a ticket's credit concerns the shop. The values appear in CSV and JSON."""

    NEVER_LOADED = "never loaded"
    WITHDRAWN = "withdrawn"
    CANCELLED = "cancelled after loading"


class ShopItem(NamedTuple):
    place: Place
    ticket: bytes
    fate: Fate
    amount_minor: int
    till_obstacle: str
    """Why the guest may have this credit; empty if not."""
    shop_obstacle: str
    """Why the shop may not have its money; empty if it does."""

    @property
    def obstacle(self) -> str:
        return ", and ".join(filter(None, (self.till_obstacle, self.shop_obstacle)))

    @property
    def is_safe(self) -> bool:
        return not self.obstacle


class DoubleLoad(NamedTuple):
    place: Place
    duplicate: Duplicate
    loads: Sequence[tuple[str, SignedLoad]]
    """All the loads of that ticket, each with its till's name."""


@dataclass(frozen=True, slots=True)
class TicketBooks:
    """`imported_minor` is the sum of the next three amounts."""

    currency: Currency
    tickets: int
    imported_minor: int
    loaded_minor: int
    withdrawn_minor: int
    never_loaded_minor: int
    unlisted_minor: int
    """Loads beyond every import, which an untrusted list or a dishonest till explains."""
    unidentified_minor: int
    """The top-ups that were posted without their entries, if a till is gone. They may be loads."""
    duplicate_minor: int
    open_minor: int
    """The part of the duplicates that no manager has charged yet."""
    lost_minor: int
    """The part of the others that was spent."""
    items: Sequence[ShopItem]
    double_loads: Sequence[DoubleLoad]
    loading_tills: Sequence[str]
    lost_tills: Sequence[str]
    outdated_tills: Sequence[str]
    """The tills in service that have not acknowledged every list."""
    lacks_orders: bool
    """True after a restore from a backup that is older than an import."""
    uncovered: Sequence[tuple[Place, bytes, int]]
    """The tickets whose loads exceed what the shop's newest list covers, each with that excess."""

    def total(self, fate: Fate, *, is_safe: bool | None = None) -> int:
        """Sum the items with this fate: all of them, or those whose refund is safe or unsafe."""
        items = (item for item in self.items if item.fate is fate)
        return sum(item.amount_minor for item in items if is_safe is None or item.is_safe == is_safe)


def load_books(venue: Path) -> TicketBooks:
    """Read the books from a snapshot of their own. At a large event, this blocks for many seconds."""
    with manager_holdings(venue) as holdings:
        return read_books(holdings, load_orders(venue))


def read_books(holdings: Holdings, orders: ShopOrders) -> TicketBooks:
    """Sum up the credit of all tickets (spec/tickets.md, "Totals")."""
    views = holdings.views
    tickets = views.tickets
    safety = _RefundSafety(holdings)
    credits_ = list(map(orders.correct, tickets.all()))
    duplicates = list(all_duplicates(tickets))
    list_ids = tickets.lists().keys()
    uncovered = dict(find_uncovered_loads(tickets, orders))

    posted_loads = {load.body for credit in credits_ for load in credit.loads}
    unloaded = unloaded_credit(views, tickets, posted_loads.__contains__)
    # Only imported credit counts as loaded, so that loaded, withdrawn and never loaded credit add up to it.
    from_known_tickets_minor = sum(min(credit.loaded_minor, credit.imported_minor) for credit in credits_)
    from_unknown_tickets_minor = unloaded.untied_minor - unloaded.excess_minor

    def describe(duplicate: Duplicate) -> DoubleLoad:
        ticket = duplicate.load.body.ticket
        loads = [(holdings.geneses[load.log_id].certificate.name, load) for load in tickets.credit(ticket).loads]
        return DoubleLoad(orders.place_of(ticket), duplicate, loads)

    return TicketBooks(
        currency=event_config(views).currency,
        tickets=sum(1 for credit in credits_ if credit.imported_minor),
        imported_minor=sum(credit.imported_minor for credit in credits_),
        loaded_minor=from_known_tickets_minor + from_unknown_tickets_minor,
        withdrawn_minor=sum(credit.withdrawn_minor for credit in credits_),
        never_loaded_minor=unloaded.never_loaded_minor,
        unlisted_minor=sum(max(0, credit.loaded_minor - credit.imported_minor) for credit in credits_),
        unidentified_minor=_missing_top_ups_minor(holdings) if safety.lost else 0,
        duplicate_minor=sum(duplicate.amount_minor for duplicate in duplicates),
        open_minor=sum(max(0, duplicate.open_minor) for duplicate in duplicates),
        lost_minor=_lost_minor(holdings, {charge.card for duplicate in duplicates for charge in duplicate.charges}),
        items=sorted(_shop_items(tickets, credits_, orders, safety)),
        double_loads=list(map(describe, duplicates)),
        loading_tills=[till.name for till in loading_tills(views)],
        lost_tills=[till.name for till in safety.lost],
        outdated_tills=[till.name for till in safety.in_service if list_ids - till.overdrawn.keys()],
        lacks_orders=_lacks_orders(credits_, orders),
        uncovered=sorted((orders.place_of(ticket), ticket, minor) for ticket, minor in uncovered.items()),
    )


def _lacks_orders(credits_: Sequence[TicketCredit], orders: ShopOrders) -> bool:
    return any(credit.amount_minor and credit.ticket not in orders.places for credit in credits_)


def _missing_top_ups_minor(holdings: Holdings) -> int:
    posted = (signed.body for signed in holdings.views.cards.adjustments(Reason.MISSING_TAPS))
    return sum(max(0, adjustment.top_ups_minor) for adjustment in posted if adjustment.gap != UNFINISHED_TOP_UP)


def _lost_minor(holdings: Holdings, charged: set[bytes]) -> int:
    accounts = map(holdings.views.cards.account, charged)
    losses = (loss for account in accounts for loss in explain_losses(account, (), lambda log: False, has_gaps=False))
    return sum(loss.amount_minor for loss in losses if loss.reason is LossReason.DUPLICATE_CREDIT)


class _TillAcks(NamedTuple):
    name: str
    overdrawn: dict[bytes, list[bytes]]
    """For each list that the till has acknowledged, the tickets that it had begun to load beyond their new amount."""

    def confirms_withdrawal(self, credit: TicketCredit) -> bool:
        return credit.list_id in self.overdrawn and credit.ticket not in self.overdrawn[credit.list_id]


class _RefundSafety:
    """A refund in the shop is safe once no till can still report a load of it (spec/tickets.md, "Withdrawals")."""

    def __init__(self, holdings: Holdings) -> None:
        views = holdings.views
        acknowledged = views.tickets.acknowledged
        self.in_service = [_TillAcks(till.name, acknowledged(till.serial)) for till in tills_in_service(views)]
        self._has_ended = views.closes.last_night() is not None
        self._is_final = self._has_ended and not find_finality(holdings).is_provisional
        self.lost = [_TillAcks(till.name, acknowledged(till.serial)) for till in lost_tills(views)]
        self._tickets = views.tickets
        self._holdings = holdings

    def obstacle(self, credit: TicketCredit, fate: Fate) -> str:
        """Return why this part of a ticket's credit must not be refunded, or an empty string if it may."""
        if fate is Fate.CANCELLED:
            if self._is_final and self._is_deducted(credit):
                return ""
            numbers = ", ".join(wristband_number(load.body.card) for load in credit.loads)
            return f"it was loaded onto {numbers}"
        if any(not self._is_final or self._is_on_wristband(load.body) for load in credit.interrupted):
            return "an interrupted tap may have loaded it"
        if self._is_final:
            # A lost till's loads may never arrive. The venue bears those, or no guest would ever be refunded.
            return ""
        if fate is Fate.NEVER_LOADED:
            return "the closing is not complete" if self._has_ended else "the event has not ended"
        if names := _name_possible_loaders(self.in_service, credit):
            return f"not confirmed by {names}"
        if names := _name_possible_loaders(self.lost, credit):
            return f"the closing is not complete, and a lost or revoked till may have loaded it: {names}"
        return ""

    def _is_on_wristband(self, load: TicketLoad) -> bool:
        """Return True if the closing has a credit for this load. Nothing else will ever end one at a lost till."""
        drafts = (taps.draft for taps in TapSearch.of(self._holdings).find([load.card], with_posted=True))
        return any(
            draft.subject == load.tap_id or (draft.top_ups_minor > 0 and draft.covers(load.written, load.write_seq))
            for draft in drafts
        )

    def _is_deducted(self, credit: TicketCredit) -> bool:
        """Return True if charges have taken all of the cancelled credit back, and overdrawn no wristband."""
        duplicates = find_duplicates(self._tickets, credit.ticket)
        charges = [charge for duplicate in duplicates for charge in duplicate.charges]
        is_covered = all(self._tickets.cards.account(charge.card).balance_minor >= 0 for charge in charges)
        deducted_minor = -sum(charge.wristband_minor for charge in charges)
        due_minor = credit.cancelled_minor + credit.duplicate_minor
        return is_covered and deducted_minor >= due_minor


def _name_possible_loaders(tills: Sequence[_TillAcks], credit: TicketCredit) -> str:
    """Any till may have loaded credit, unless it has confirmed that credit's withdrawal."""
    return ", ".join(till.name for till in tills if not till.confirms_withdrawal(credit))


def _shop_obstacle(credit: TicketCredit, fate: Fate, orders: ShopOrders) -> str:
    if (reduction := orders.reductions.get(credit.ticket)) is None:
        return ""
    if fate is Fate.NEVER_LOADED:
        if reduction.paid_minor < credit.amount_minor:
            return "the shop's newest list does not show all of it as paid"
    elif reduction.covered_minor < credit.imported_minor:
        return "the shop may have refunded or moved it"
    return ""


def _shop_items(
    tickets: TicketsView, credits_: Sequence[TicketCredit], orders: ShopOrders, safety: _RefundSafety
) -> Iterator[ShopItem]:
    """Yield the items of all tickets. What one ticket has loaded never holds back the refund of another."""
    items = [item for credit in credits_ for item in _ticket_items(credit, orders, safety)]
    lacks_orders = _lacks_orders(credits_, orders)
    cancelled = {item.ticket for item in items if item.is_safe and item.fate is not Fate.NEVER_LOADED}
    rebooked = set(find_possible_rebookings(tickets, orders, cancelled))
    for item in items:
        if item.is_safe and lacks_orders:
            yield item._replace(shop_obstacle="this office lacks the shop's newest list")
        elif item.is_safe and item.ticket in rebooked and item.fate is not Fate.NEVER_LOADED:
            yield item._replace(shop_obstacle=MAY_BE_REBOOKED)
        else:
            yield item


def _ticket_items(credit: TicketCredit, orders: ShopOrders, safety: _RefundSafety) -> Iterator[ShopItem]:
    amounts = {
        Fate.NEVER_LOADED: credit.unloaded_minor,
        Fate.WITHDRAWN: credit.withdrawn_minor,
        Fate.CANCELLED: credit.cancelled_minor,
    }
    for fate, amount_minor in amounts.items():
        if amount_minor:
            place = orders.place_of(credit.ticket)
            till_obstacle = safety.obstacle(credit, fate)
            yield ShopItem(
                place, credit.ticket, fate, amount_minor, till_obstacle, _shop_obstacle(credit, fate, orders)
            )
