"""What became of the imported credit, and which of it can be refunded in the shop."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from mesh.office.manager import manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.orders import ShopOrders, load_orders
from mesh.office.tickets.shop_list import Place
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, Reason
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.night.stale_adjustments import unloaded_credit
from mesh.payments.views.ticket_tills import loading_tills, lost_tills, tills_in_service
from mesh.payments.views.tickets.credit import SignedLoad, TicketCredit
from mesh.payments.views.tickets.duplicates import Duplicate, all_duplicates, find_duplicates
from mesh.payments.views.wristbands.losses import LossReason, explain_losses
from mesh.payments.views.wristbands.number import wristband_number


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
    obstacle: str
    """Why a refund in the shop is not safe; empty if it is."""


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
    outdated_tills: Sequence[str]
    """The tills in service that have not acknowledged every list."""
    lacks_orders: bool
    """True after a restore from a backup that is older than an import."""

    def total(self, fate: Fate, *, is_safe: bool | None = None) -> int:
        return sum(one.amount_minor for one in self.items if one.fate is fate and is_safe in {None, not one.obstacle})


def load_books(venue: Path) -> TicketBooks:
    """Read the books from a snapshot of their own. At a large event, this blocks for many seconds."""
    with manager_holdings(venue) as holdings:
        return read_books(holdings, load_orders(venue))


def read_books(holdings: Holdings, orders: ShopOrders) -> TicketBooks:
    views, tickets, safety = holdings.views, holdings.views.tickets, _RefundSafety(holdings)
    credits_, duplicates = list(map(orders.correct, tickets.all())), list(all_duplicates(tickets))
    list_ids = tickets.lists().keys()
    unlisted_minor = sum(max(0, one.loaded_minor - one.imported_minor) for one in credits_)
    unloaded = unloaded_credit(views, tickets, {load.body for one in credits_ for load in one.loads}.__contains__)
    untied_minor = unloaded.untied_minor - unloaded.excess_minor

    def describe(duplicate: Duplicate) -> DoubleLoad:
        ticket = duplicate.load.body.ticket
        loads = [(holdings.geneses[load.log_id].certificate.name, load) for load in tickets.credit(ticket).loads]
        return DoubleLoad(orders.place_of(ticket), duplicate, loads)

    return TicketBooks(
        currency=event_config(views).currency,
        tickets=sum(bool(one.imported_minor) for one in credits_),
        imported_minor=sum(one.imported_minor for one in credits_),
        loaded_minor=sum(one.loaded_minor for one in credits_) - unlisted_minor + untied_minor,
        withdrawn_minor=sum(one.withdrawn_minor for one in credits_),
        never_loaded_minor=unloaded.never_loaded_minor,
        unlisted_minor=unlisted_minor,
        unidentified_minor=_missing_top_ups_minor(holdings) if safety.gone else 0,
        duplicate_minor=sum(one.amount_minor for one in duplicates),
        open_minor=sum(max(0, one.open_minor) for one in duplicates),
        lost_minor=_lost_minor(holdings, {charge.card for one in duplicates for charge in one.charges}),
        items=sorted(item for credit in credits_ for item in _shop_items(credit, orders, safety)),
        double_loads=list(map(describe, duplicates)),
        loading_tills=[till.name for till in loading_tills(views)],
        outdated_tills=[name for name, acks in safety.acks if list_ids - acks.keys()],
        lacks_orders=any(one.amount_minor and one.ticket not in orders.places for one in credits_),
    )


def _missing_top_ups_minor(holdings: Holdings) -> int:
    posted = (one.body for one in holdings.views.cards.adjustments(Reason.MISSING_TAPS))
    return sum(max(0, one.top_ups_minor) for one in posted if one.gap != UNFINISHED_TOP_UP)


def _lost_minor(holdings: Holdings, charged: set[bytes]) -> int:
    accounts = map(holdings.views.cards.account, charged)
    losses = (loss for one in accounts for loss in explain_losses(one, (), lambda log: False, has_gaps=False))
    return sum(loss.amount_minor for loss in losses if loss.reason is LossReason.DUPLICATE_CREDIT)


class _RefundSafety:
    def __init__(self, holdings: Holdings) -> None:
        views = holdings.views
        self.acks = [(till.name, views.tickets.acknowledged(till.serial)) for till in tills_in_service(views)]
        self._has_ended = views.closes.last_night() is not None
        self._is_final = self._has_ended and not find_finality(holdings).is_provisional
        self.gone = [(till.name, views.tickets.acknowledged(till.serial)) for till in lost_tills(views)]
        self._tickets = views.tickets

    def obstacle(self, credit: TicketCredit, fate: Fate) -> str:
        if fate is Fate.CANCELLED:
            numbers = ", ".join(wristband_number(load.body.card) for load in credit.loads)
            return "" if self._is_final and self._is_deducted(credit) else f"it was loaded onto {numbers}"
        if credit.interrupted:
            return "an interrupted tap may have loaded it"
        if fate is Fate.NEVER_LOADED and not self._is_final:
            return "the closing is not complete" if self._has_ended else "the event has not ended"

        def unconfirmed(tills: Sequence[tuple[str, dict[bytes, list[bytes]]]]) -> str:
            is_cleared = fate is Fate.WITHDRAWN
            return ", ".join(
                name
                for name, acks in tills
                if not is_cleared or credit.ticket in acks.get(credit.list_id, [credit.ticket])
            )

        if not self._is_final and (names := unconfirmed(self.acks)):
            return f"not confirmed by {names}"
        return (names := unconfirmed(self.gone)) and f"a lost or revoked till may have loaded it: {names}"

    def _is_deducted(self, credit: TicketCredit) -> bool:
        """Return True if charges have taken all of the cancelled credit back, and overdrawn no wristband."""
        found = find_duplicates(self._tickets, credit.ticket)
        charges = [charge for one in found for charge in one.charges]
        is_covered = all(self._tickets.cards.account(charge.card).balance_minor >= 0 for charge in charges)
        due_minor = credit.cancelled_minor + credit.duplicate_minor
        return is_covered and -sum(charge.wristband_minor for charge in charges) >= due_minor


def _shop_items(credit: TicketCredit, orders: ShopOrders, safety: _RefundSafety) -> Iterator[ShopItem]:
    amounts = {
        Fate.NEVER_LOADED: credit.unloaded_minor,
        Fate.WITHDRAWN: credit.withdrawn_minor,
        Fate.CANCELLED: credit.cancelled_minor,
    }
    for fate, amount_minor in amounts.items():
        if amount_minor:
            place = orders.place_of(credit.ticket)
            yield ShopItem(place, credit.ticket, fate, amount_minor, safety.obstacle(credit, fate))
