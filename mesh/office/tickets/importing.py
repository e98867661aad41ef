"""Import a shop's list: compare it with the published credit, review the changes, and sign them.

* Paid credit is published. Credit that was published stays while its order is pending again.
* Credit is withdrawn if the list has it as cancelled or, without statuses, states a smaller amount. Credit that the
  list merely lacks is *absent*, and is withdrawn only on request.
* If a position has a new code, the old one keeps what it has loaded, and the new one gets the rest.
* A product stops being credit only together with that request, since its credit would stay behind as absent.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Kind
from mesh.entries.rules import RULES_TICKETS
from mesh.entries.ticket import TicketList
from mesh.limits import TICKET_LIST_ROWS_MAX
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.orders import ShopOrders, load_orders, save_orders
from mesh.office.tickets.shop_list import BadShopList, ListedCredit, Place, ShopList, sum_credit
from mesh.remedies import Refusal, UseNewestRules, option
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.spreadsheets.grid import quoted
from mesh.views.device_views import DeviceViews
from mesh.views.tickets.credit import TicketCredit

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
    paid: Tally = field(default_factory=Tally)
    added: Tally = field(default_factory=Tally)
    restored: Tally = field(default_factory=Tally)
    """The part of `added` that an earlier import withdrew."""
    moved: Tally = field(default_factory=Tally)
    """Credit that passes to its position's new code."""
    withdrawn: Tally = field(default_factory=Tally)
    absent: Tally = field(default_factory=Tally)
    cancelled: dict[bytes, int] = field(default_factory=dict)
    """The loaded credit that this list cancels, by ticket."""

    @property
    def has_changes(self) -> bool:
        return bool(self.raised or self.lowered)

    def entries(self) -> Iterator[tuple[Kind, bytes]]:
        """Yield withdrawals first, so that no till has a position's old and new code in full after a crash."""
        for is_withdrawal, amounts in ((True, self.lowered), (False, self.raised)):
            rows = sorted(amounts.items())
            for start in range(0, len(rows), TICKET_LIST_ROWS_MAX):
                part = TicketList(self.number, is_withdrawal, dict(rows[start : start + TICKET_LIST_ROWS_MAX]))
                yield Kind.TICKET_LIST, part.encode()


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
    if config.rules < RULES_TICKETS:
        cause = (
            f"ticket credit needs version {RULES_TICKETS} of the accounting rules, and this event uses {config.rules}"
        )
        raise Refusal(f"{cause}. Update every reader, gateway and settlement service, then ", UseNewestRules())
    chosen = _choose_products(shop, products, orders)
    listed = sum_credit(shop, chosen, config.currency, notes.append)
    former = _former_codes(listed, orders)
    replaced = {ticket for tickets in former.values() for ticket in tickets}
    if dropped := [shop.products[key] for key in sorted((orders.products - chosen) & shop.products.keys())]:
        notes.append(_explain_dropped(dropped, withdraw_absent=withdraw_absent))
    places = orders.places | {ticket: credit.place for ticket, credit in listed.items()}
    orders = ShopOrders(places, dict(orders.corrected), chosen | (orders.products - shop.products.keys()))
    names = sorted(shop.products[key] for key in chosen)
    plan = ImportPlan(config.currency, views.tickets.next_number(), orders, names, notes)
    comparison = _Comparison(views, plan, withdraw_absent=withdraw_absent, is_correction=bool(dropped))
    for ticket, credit in listed.items():
        comparison.compare(ticket, credit, former.get(ticket, ()), has_statuses=shop.has_statuses)
    for ticket in comparison.published.keys() - listed.keys() - replaced:
        comparison.compare(ticket, None, (), has_statuses=True)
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
    return f"Warning: {names} no longer counts as credit. That part of the withdrawal needs no refund."


def _former_codes(listed: Mapping[bytes, ListedCredit], orders: ShopOrders) -> dict[bytes, list[bytes]]:
    """Return the earlier codes of each listed ticket's position."""
    unlisted = defaultdict[Place, list[bytes]](list)
    for ticket, place in orders.places.items():
        if all(place) and ticket not in listed:
            unlisted[place].append(ticket)
    return {ticket: unlisted.pop(credit.place) for ticket, credit in listed.items() if credit.place in unlisted}


class _Comparison:
    """Adds the changes of one position after another to a plan."""

    def __init__(self, views: DeviceViews, plan: ImportPlan, *, withdraw_absent: bool, is_correction: bool) -> None:
        self._tickets, self._plan, self._corrected = views.tickets, plan, plan.orders.corrected
        self._withdraw_absent, self._is_correction = withdraw_absent, is_correction
        self.published = {credit.ticket: plan.orders.correct(credit) for credit in views.tickets.imported()}

    def compare(
        self, ticket: bytes, listed: ListedCredit | None, former: Sequence[bytes], *, has_statuses: bool
    ) -> None:
        plan, listed = self._plan, listed or ListedCredit(Place("", ""))
        known = {one: self.published.get(one) or TicketCredit(one) for one in (*former, ticket)}
        before_minor = sum(credit.amount_minor for credit in known.values())
        most_minor = sum(credit.imported_minor for credit in known.values())
        after_minor = max(listed.paid_minor, min(before_minor, listed.paid_minor + listed.unpaid_minor))
        unlisted_minor = most_minor - listed.paid_minor - listed.unpaid_minor - listed.cancelled_minor
        absent_minor = max(0, min(before_minor - after_minor, unlisted_minor)) if has_statuses else 0
        if not self._withdraw_absent:
            plan.absent.add(absent_minor)
            after_minor += absent_minor
        plan.paid.add(listed.paid_minor)
        plan.added.add(after_minor - before_minor)
        plan.restored.add(min(after_minor, most_minor) - before_minor)
        if after_minor < before_minor:
            loaded_minor = min(before_minor, sum(self._tickets.credit(one).loaded_minor for one in known))
            plan.withdrawn.add(before_minor - max(after_minor, loaded_minor))
            if loaded_minor > after_minor:
                plan.cancelled[ticket] = loaded_minor - after_minor
        if self._is_correction and most_minor > (real_minor := listed.paid_minor + listed.cancelled_minor):
            self._corrected[ticket] = real_minor
        for old in former:
            after_minor -= self._split(known[old], known[ticket], after_minor)
        self._change(known[ticket], after_minor)

    def _split(self, old: TicketCredit, new: TicketCredit, amount_minor: int) -> int:
        """Leave an old code the part of a position's credit that it has loaded, and return that."""
        kept_minor = min(amount_minor, self._tickets.credit(old.ticket).loaded_minor)
        if moved_minor := min(amount_minor, old.amount_minor) - kept_minor:
            giver = old if moved_minor > 0 else new  # An old code takes back what it loaded before the news came.
            self._corrected[giver.ticket] = max(0, giver.imported_minor - abs(moved_minor))
            self._plan.moved.add(moved_minor)
        if kept_minor and not new.list_id:
            self._plan.raised[new.ticket] = 0  # Even without credit, tills should know the code.
        self._change(old, kept_minor)
        return kept_minor

    def _change(self, credit: TicketCredit, amount_minor: int) -> None:
        if credit.ticket in self._corrected:
            self._corrected[credit.ticket] = max(self._corrected[credit.ticket], amount_minor)
        if amount_minor != credit.amount_minor:
            changes = self._plan.raised if amount_minor > credit.amount_minor else self._plan.lowered
            changes[credit.ticket] = amount_minor
