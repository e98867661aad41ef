"""Import a shop's list: compare it with the published credit, review the changes, and sign them.

* Paid credit is published. Credit that was published stays while its order is pending again.
* Credit is withdrawn if the list has it as cancelled or, without statuses, states a smaller amount. Credit that the
  list merely lacks is *absent*, and is withdrawn only on request.
* If a position has a new code, that replaces the old one, and its credit and loads stay as they are. A position is
  known by its pseudonymization id, which outlasts a split of its order, or else by its order and number.
* A product stops being credit only together with that request, since its credit would stay behind as absent.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from mesh.core.kinds import Kind
from mesh.core.text import format_list
from mesh.limits import TICKET_LIST_ROWS_MAX
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.spreadsheets.grid import quoted
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX
from mesh.office.tickets.orders import ShopOrders, load_orders, save_orders
from mesh.office.tickets.shop_list import BadShopList, ListedCredit, Place, ShopList, sum_credit
from mesh.payments.entries.rules import RULES_TICKETS
from mesh.payments.entries.ticket import TicketList
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Caution, Refusal, UseNewestRules, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.tickets.view import TicketsView
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority

_Value = TypeVar("_Value")
WITHDRAW_ABSENT: Final = option("add --withdraw-absent", "tick 'Withdraw credit that this list lacks'")


@dataclass(slots=True)
class Tally:
    tickets: int = 0
    amount_minor: int = 0

    def add(self, amount_minor: int) -> None:
        if amount_minor > 0:
            self.tickets, self.amount_minor = self.tickets + 1, self.amount_minor + amount_minor


@dataclass(slots=True)
class ImportPlan:
    currency: Currency
    number: int
    orders: ShopOrders
    products: Sequence[str]
    """The names of those that count as credit."""
    notes: list[str]
    raised: dict[bytes, int] = field(default_factory=dict)
    lowered: dict[bytes, int] = field(default_factory=dict)
    """Both are new amounts by ticket."""
    codes: dict[bytes, bytes] = field(default_factory=dict)
    """The hashes of new codes by ticket."""
    paid: Tally = field(default_factory=Tally)
    added: Tally = field(default_factory=Tally)
    restored: Tally = field(default_factory=Tally)
    """The part of `added` that an earlier import withdrew."""
    moved: Tally = field(default_factory=Tally)
    """The credit of the tickets with a new code."""
    withdrawn: Tally = field(default_factory=Tally)
    absent: Tally = field(default_factory=Tally)
    cancelled: dict[bytes, int] = field(default_factory=dict)
    """The loaded credit that this list cancels, by ticket."""

    @property
    def has_changes(self) -> bool:
        return bool(self.raised or self.lowered or self.codes)

    @property
    def changed(self) -> set[bytes]:
        return {*self.raised, *self.lowered, *self.codes}

    def entries(self) -> Iterator[tuple[Kind, bytes]]:
        """Yield withdrawals first, and additions last, because a crash may leave only the first entries."""
        lists = [
            *(TicketList(self.number, True, amounts) for amounts in _split(self.lowered)),
            *(TicketList(self.number, False, {}, codes) for codes in _split(self.codes)),
            *(TicketList(self.number, False, amounts) for amounts in _split(self.raised)),
        ]
        return ((Kind.TICKET_LIST, one.encode()) for one in lists)


def _split(by_ticket: Mapping[bytes, _Value]) -> Iterator[dict[bytes, _Value]]:
    rows = sorted(by_ticket.items())
    return (dict(rows[start : start + TICKET_LIST_ROWS_MAX]) for start in range(0, len(rows), TICKET_LIST_ROWS_MAX))


def import_credit(
    venue: Path,
    shop: ShopList,
    products: Collection[str],
    review: Callable[[ImportPlan], None],
    *,
    withdraw_absent: bool,
) -> ImportPlan:
    """Sign the changes, unless `review` raises. `products` default to those of the last import. Blocks."""
    open_authority(venue / AUTHORITY_DIRECTORY).require_up_to_date()
    with manager_holdings(venue) as holdings:
        if holdings.certificate.serial in holdings.views.trust.revocations:
            raise BadShopList(f"{holdings.certificate.name} is revoked, so its list would have no effect")
        plan = plan_import(holdings.views, shop, load_orders(venue), products, withdraw_absent=withdraw_absent)
    del holdings  # Signing loads the views again.
    review(plan)
    save_orders(venue, plan.orders)
    if plan.has_changes:
        as_manager(venue, partial(append_entries, entries=list(plan.entries())))
    return plan


def plan_import(
    views: DeviceViews, shop: ShopList, orders: ShopOrders, products: Collection[str], *, withdraw_absent: bool = False
) -> ImportPlan:
    config, notes = event_config(views), list(shop.notes)
    if not rules_of(config.rules).has_tickets:
        cause = (
            f"ticket credit needs version {RULES_TICKETS} of the accounting rules, and this event uses {config.rules}"
        )
        raise Refusal(f"{cause}. Update every reader, gateway and settlement service, then ", UseNewestRules())
    chosen = _choose_products(shop, products, orders)
    listed = sum_credit(shop, chosen, config.currency, notes.append)
    published = {credit.ticket: orders.correct(credit) for credit in views.tickets.imported()}
    codes = _identify_tickets(views.tickets, listed, published, orders)
    if dropped := [shop.products[key] for key in sorted((orders.products - chosen) & shop.products.keys())]:
        notes.append(_explain_dropped(dropped, withdraw_absent=withdraw_absent))
    places = orders.places | {ticket: listed[code].place for ticket, code in codes.items()}
    identities = orders.identities | {ticket: one for ticket, code in codes.items() if (one := listed[code].identity)}
    orders = ShopOrders(places, dict(orders.corrected), chosen | (orders.products - shop.products.keys()), identities)
    names = sorted(shop.products[key] for key in chosen)
    plan = ImportPlan(config.currency, views.tickets.next_number(), orders, names, notes)
    comparison = _Comparison(views.tickets, plan, withdraw_absent=withdraw_absent, is_correction=bool(dropped))
    for ticket, code in codes.items():
        credit = published.get(ticket) or TicketCredit(ticket)
        amount_minor = comparison.compare(credit, listed[code], has_statuses=bool(shop.statuses))
        if ticket in published and views.tickets.code_of(ticket) != code:
            plan.codes[ticket] = code
            plan.moved.add(amount_minor)
    unlisted = published.keys() - codes.keys()
    absent = {ticket for ticket in unlisted if published[ticket].amount_minor}
    if new := plan.raised.keys() - published.keys():
        loaded = {ticket for ticket in unlisted if views.tickets.credit(ticket).loaded_minor}  # Even if withdrawn.
        at_risk = loaded if withdraw_absent else loaded | absent
        _refuse_untraced_splits(orders, at_risk, new)
        if absent:
            notes.append(_explain_unmatched(absent <= places.keys(), withdraw_absent=withdraw_absent))
    for ticket in absent:
        comparison.compare(published[ticket], ListedCredit(Place("", "")), has_statuses=True)
    if any(views.tickets.ticket_of(code) == ticket for ticket, code in plan.codes.items()):
        notes.append(Caution("Warning: this list brings back codes that were replaced. Is this the newest export?"))
    if above := sum(credit.paid_minor > config.caps.top_up_minor for credit in listed.values()):
        cap = config.currency.format(config.caps.top_up_minor)
        notes.append(f"Tickets with more than the top-up limit of {cap} need several scans: {above:,}.")
    return plan


def _choose_products(shop: ShopList, wanted: Collection[str], orders: ShopOrders) -> frozenset[str]:
    chosen = shop.find_products(wanted) if wanted else orders.products & shop.products.keys()
    if shop.products and not chosen:
        raise Refusal(
            "choose the products that are credit",
            option(" with --product NAME"),
            f". The list has {shop.list_products()}. Nothing was imported",
        )
    return frozenset(chosen)


def _explain_dropped(products: Sequence[str], *, withdraw_absent: bool) -> str:
    names = ", ".join(map(quoted, products))
    if not withdraw_absent:
        cause = f"earlier imports counted {names} as credit. Choose that too"
        remedy = ". If it was a mistake, take a complete export and "
        raise Refusal(cause, remedy, WITHDRAW_ABSENT, ". Nothing was imported")
    return Caution(f"Warning: {names} no longer counts as credit. That part of the withdrawal needs no refund.")


def _explain_unmatched(knows_orders: bool, *, withdraw_absent: bool) -> str:
    """A new ticket could be an absent one with another code, whose credit would then load twice."""
    if not (knows_orders or withdraw_absent):
        cause = "this office does not know the orders of some absent tickets, so it cannot tell which have a new code"
        remedy = ". First import an earlier export that has them. Without one, take a complete export and "
        raise Refusal(cause, remedy, WITHDRAW_ABSENT, ". Nothing was imported")
    return Caution(
        "Warning: this list has new tickets, and lacks earlier ones. If they are the same, their credit loads again."
    )


def _refuse_untraced_splits(orders: ShopOrders, absent: set[bytes], new: set[bytes]) -> None:
    """Stop if a ticket of unknown identity is absent, and a new one has its number, as after a split."""
    numbers = {orders.place_of(ticket).position for ticket in new & orders.identities.keys()}
    places = map(orders.place_of, absent - orders.identities.keys())
    if left := sorted("-".join(one) for one in places if all(one) and one.position in numbers):
        raise BadShopList(
            f"{format_list(left, PROBLEMS_SHOWN_MAX)} may have been split off into another order, whose credit would "
            "then load again. First import an export that has the position, even as cancelled, with its "
            "pseudonymization ID. Without one, give its rows their old order code for one import"
        )


def _identify_tickets(
    tickets: TicketsView, listed: Mapping[bytes, ListedCredit], published: Collection[bytes], orders: ShopOrders
) -> dict[bytes, bytes]:
    """Return the listed codes by ticket. An unknown code belongs to the published ticket at its position, if any."""
    by_code = {code: tickets.ticket_of(code) for code in listed}
    unlisted = set(published).difference(by_code.values())
    by_place = {place: ticket for ticket, place in orders.places.items() if ticket in unlisted and all(place)}
    by_identity = {identity: ticket for ticket, identity in orders.identities.items() if ticket in published}
    codes = dict[bytes, bytes]()
    for code, named in by_code.items():
        identity, at_place = listed[code].identity, by_place.get(listed[code].place, named)
        is_reused = bool(identity) and orders.identities.get(at_place, identity) != identity
        ticket = named if named in published else by_identity.get(identity) or (named if is_reused else at_place)
        if ticket in codes or (identity and by_identity.setdefault(identity, ticket) != ticket):
            raise BadShopList("the list has both the old and the new code of a ticket. Use only the newest export")
        codes[ticket] = code
    return codes


@dataclass(frozen=True, slots=True)
class _Comparison:
    """Adds the changes of one ticket after another to a plan."""

    tickets: TicketsView
    plan: ImportPlan
    withdraw_absent: bool
    is_correction: bool
    """True if a product no longer counts as credit."""

    def compare(self, credit: TicketCredit, listed: ListedCredit, *, has_statuses: bool) -> int:
        """Return the ticket's new amount."""
        plan, ticket, before_minor = self.plan, credit.ticket, credit.amount_minor
        after_minor = max(listed.paid_minor, min(before_minor, listed.paid_minor + listed.unpaid_minor))
        unlisted_minor = credit.imported_minor - listed.paid_minor - listed.unpaid_minor - listed.cancelled_minor
        absent_minor = max(0, min(before_minor - after_minor, unlisted_minor)) if has_statuses else 0
        if not self.withdraw_absent:
            plan.absent.add(absent_minor)
            after_minor += absent_minor
        plan.paid.add(listed.paid_minor)
        plan.added.add(after_minor - before_minor)
        plan.restored.add(min(after_minor, credit.imported_minor) - before_minor)
        if after_minor > before_minor:
            plan.raised[ticket] = after_minor
        elif after_minor < before_minor:
            plan.lowered[ticket] = after_minor
            loaded_minor = min(before_minor, self.tickets.credit(ticket).loaded_minor)
            plan.withdrawn.add(before_minor - max(after_minor, loaded_minor))
            if loaded_minor > after_minor:
                plan.cancelled[ticket] = loaded_minor - after_minor
        corrected = plan.orders.corrected
        if self.is_correction and unlisted_minor > 0:
            corrected[ticket] = listed.paid_minor + listed.cancelled_minor
        if ticket in corrected:
            corrected[ticket] = max(corrected[ticket], after_minor)
        return after_minor
