"""Import a shop's list: compare it with the published credit, review the changes, and sign them.

* Paid credit is published. A row's published credit stays while its order is pending again, or undecided.
* Credit is withdrawn if the list has it as cancelled or, without statuses, states a smaller amount. Credit that the
  list merely lacks is *absent*, and is withdrawn only on request.
* If a position has a new code, that replaces the old one, and its credit and loads stay as they are. A position is
  known by its pseudonymization id, which outlasts a split of its order, or else by its order and number.
* A product stops being credit only together with that request, since its credit would stay behind as absent.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import batched
from pathlib import Path
from typing import Final

from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.limits import TICKET_LIST_ROWS_MAX
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.planning import event_config
from mesh.office.spreadsheets.grid import quoted
from mesh.office.tickets.credit_change import decide_credit, unlisted_minor
from mesh.office.tickets.evidence import record_evidence
from mesh.office.tickets.identity import identify_tickets, refuse_untraced_splits
from mesh.office.tickets.listed_credit import ListedCredit, sum_credit
from mesh.office.tickets.orders import CreditedRows, ShopOrders, load_orders, save_orders
from mesh.office.tickets.shop_list import BadShopList, Place, ShopList
from mesh.payments.entries.rules import RULES_TICKETS
from mesh.payments.entries.ticket import TicketList
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Caution, Refusal, UseNewestRules, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.tickets.credit import TicketCredit
from mesh.payments.views.tickets.view import TicketsView
from mesh.progress import track
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.values import replace

WITHDRAW_ABSENT: Final = option("add --withdraw-absent", "tick 'Withdraw credit that this list lacks'")


@dataclass(slots=True)
class Tally:
    tickets: int = 0
    amount_minor: int = 0

    def add(self, amount_minor: int) -> None:
        """Count a ticket, unless its amount is zero or negative."""
        if amount_minor > 0:
            self.tickets += 1
            self.amount_minor += amount_minor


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
    """The credit that this list takes away before it was loaded."""
    absent: Tally = field(default_factory=Tally)
    """The credit that stays although this list lacks it."""
    kept_cancelled: Tally = field(default_factory=Tally)
    """The credit that stays because nothing says whether a cancelled row or a pending one had it."""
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
        return ((Kind.TICKET_LIST, ticket_list.encode()) for ticket_list in lists)


def _split[Value](by_ticket: Mapping[bytes, Value]) -> Iterator[dict[bytes, Value]]:
    return map(dict, batched(sorted(by_ticket.items()), TICKET_LIST_ROWS_MAX))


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
        orders = load_orders(venue)
        plan = plan_import(holdings.views, shop, orders, products, withdraw_absent=withdraw_absent)
    del holdings  # Signing loads the views again.
    review(plan)
    if not plan.has_changes:
        save_orders(venue, plan.orders)
        return plan
    # If signing is interrupted, the next import needs the rows of the credit that is still published.
    save_orders(venue, replace(plan.orders, rows=orders.rows, last_import=orders.last_import))
    as_manager(venue, partial(append_entries, entries=list(plan.entries())))
    with suppress(LocalError):  # The import is signed, and the next one recognises outdated rows.
        save_orders(venue, plan.orders)
    return plan


def plan_import(
    views: DeviceViews, shop: ShopList, orders: ShopOrders, products: Collection[str], *, withdraw_absent: bool = False
) -> ImportPlan:
    config = event_config(views)
    if not rules_of(config.rules).has_tickets:
        cause = (
            f"ticket credit needs version {RULES_TICKETS} of the accounting rules, and this event uses {config.rules}"
        )
        raise Refusal(f"{cause}. Update every reader, gateway and settlement service, then ", UseNewestRules())
    notes = list(shop.notes)
    chosen = _choose_products(shop, products, orders)
    listed = sum_credit(shop, chosen, config.currency, notes.append)
    published = {credit.ticket: orders.correct(credit) for credit in views.tickets.imported()}
    codes = identify_tickets(views.tickets, listed, published, orders)
    dropped = [shop.products[key] for key in sorted((orders.products - chosen) & shop.products.keys())]
    if dropped:
        notes.append(_explain_dropped(dropped, withdraw_absent=withdraw_absent))
    unlisted_products = orders.products - shop.products.keys()  # They stay credit through an export that lacks them.
    plan = ImportPlan(
        currency=config.currency,
        number=views.tickets.next_number(),
        orders=_updated_orders(orders, shop, listed, codes, products=chosen | unlisted_products),
        products=sorted(shop.products[key] for key in chosen),
        notes=notes,
    )

    plan.orders = replace(plan.orders, rows=_current_rows(views.tickets, published, orders))
    comparison = _Comparison(views.tickets, plan, withdraw_absent=withdraw_absent, drops_product=bool(dropped))
    for ticket, code in track(codes.items(), "Checking tickets"):
        credit = published.get(ticket) or TicketCredit(ticket)
        has_moved = (orders.shops.get(ticket), orders.place_of(ticket).order) != (shop.layout, listed[code].place.order)
        amount_minor = comparison.compare(credit, listed[code], has_statuses=bool(shop.statuses), has_moved=has_moved)
        if ticket in published and views.tickets.code_of(ticket) != code:
            plan.codes[ticket] = code
            plan.moved.add(amount_minor)
    comparison.compare_unlisted(published, unlisted=published.keys() - codes.keys())
    by_ticket = {ticket: listed[code] for ticket, code in codes.items()}
    plan.orders = record_evidence(plan.orders, published, by_ticket, shop.layout, plan.raised, plan.lowered)
    plan.orders = replace(plan.orders, last_import=plan.number if plan.has_changes else plan.number - 1)

    if any(views.tickets.ticket_of(code) == ticket for ticket, code in plan.codes.items()):
        notes.append(Caution("Warning: this list brings back codes that were replaced. Is this the newest export?"))
    if plan.kept_cancelled.tickets:
        notes.append(_explain_kept_cancelled(config.currency.format(plan.kept_cancelled.amount_minor)))
    above_cap = [credit for credit in listed.values() if credit.paid_minor > config.caps.top_up_minor]
    if above_cap:
        cap = config.currency.format(config.caps.top_up_minor)
        notes.append(f"Tickets with more than the top-up limit of {cap} need several scans: {len(above_cap):,}.")
    return plan


def _current_rows(
    tickets: TicketsView, published: Mapping[bytes, TicketCredit], orders: ShopOrders
) -> dict[bytes, CreditedRows]:
    """Leave out the tickets that have changed without this record: at another office, or after its backup."""
    unseen = {list_id for list_id, signed in tickets.lists().items() if signed.number > orders.last_import}
    amounts = {ticket: credit.amount_minor for ticket, credit in published.items() if credit.list_id not in unseen}
    return {ticket: rows for ticket, rows in orders.rows.items() if sum(rows.values()) == amounts.get(ticket)}


def _updated_orders(
    orders: ShopOrders,
    shop: ShopList,
    listed: Mapping[bytes, ListedCredit],
    codes: Mapping[bytes, bytes],
    products: frozenset[str],
) -> ShopOrders:
    """Return a copy with the place and identity of each listed ticket, by which later imports recognise it."""
    places = dict(orders.places)
    identities = dict(orders.identities)
    for ticket, code in codes.items():
        places[ticket] = listed[code].place
        if listed[code].identity:
            identities[ticket] = listed[code].identity
    layouts = orders.layouts | {shop.layout: shop.choices()}
    return replace(
        orders,
        layouts=layouts,
        places=places,
        corrected=dict(orders.corrected),
        products=products,
        identities=identities,
    )


def _choose_products(shop: ShopList, wanted: Collection[str], orders: ShopOrders) -> frozenset[str]:
    chosen = shop.find_products(wanted) if wanted else orders.products & shop.products.keys()
    if orders.products and not shop.products and any(column.use == "shop product" for column in shop.columns):
        raise BadShopList("the product column is empty. If every row is credit, delete that column")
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


def _explain_kept_cancelled(amount: str) -> str:
    return Caution(
        f"Warning: guests keep {amount} of credit that may be cancelled. Their tickets also have unpaid rows, and this "
        "office has no record of which rows were paid. "
        "Do not refund it until those are paid or cancelled, and you have imported the list again."
    )


def _explain_unmatched(knows_orders: bool, *, withdraw_absent: bool) -> str:
    """A new ticket could be an absent one with another code, whose credit would then load twice."""
    if not (knows_orders or withdraw_absent):
        cause = "this office does not know the orders of some absent tickets, so it cannot tell which have a new code"
        remedy = ". First import an earlier export that has them. Without one, take a complete export and "
        raise Refusal(cause, remedy, WITHDRAW_ABSENT, ". Nothing was imported")
    return Caution(
        "Warning: this list has new tickets, and lacks earlier ones. If they are the same, their credit loads again."
    )


@dataclass(frozen=True, slots=True)
class _Comparison:
    """Adds the changes of one ticket after another to a plan."""

    tickets: TicketsView
    plan: ImportPlan
    withdraw_absent: bool
    drops_product: bool
    """True if a product no longer counts as credit."""

    def compare(self, credit: TicketCredit, listed: ListedCredit, *, has_statuses: bool, has_moved: bool) -> int:
        """Return the ticket's new amount."""
        # A list without statuses can show a cancellation only as a smaller amount, so nothing counts as absent from it.
        keeps_absent = has_statuses and not self.withdraw_absent
        credited = self.plan.orders.rows.pop(credit.ticket, None)
        change = decide_credit(credit, credited, listed, has_moved=has_moved, keeps_absent=keeps_absent)
        if change.rows is not None:
            self.plan.orders.rows[credit.ticket] = change.rows
        self.plan.paid.add(listed.paid_minor)
        self.plan.absent.add(change.kept_absent_minor)
        self.plan.kept_cancelled.add(change.kept_cancelled_minor)
        if change.after_minor > credit.amount_minor:
            self._raise_credit(credit, change.after_minor)
        elif change.after_minor < credit.amount_minor:
            self._lower_credit(credit, change.after_minor)
        self._correct_imported(credit, listed, change.after_minor)
        return change.after_minor

    def compare_unlisted(self, published: Mapping[bytes, TicketCredit], unlisted: set[bytes]) -> None:
        """Add the tickets without any row, after all others. Stop if a new ticket may be one of them."""
        plan = self.plan
        absent = {ticket for ticket in unlisted if published[ticket].amount_minor}
        new = plan.raised.keys() - published.keys()
        if new:
            # A withdrawal keeps credit from loading twice only if it was not loaded yet (spec/tickets.md, "Identity").
            at_risk = {ticket for ticket in unlisted if self.tickets.credit(ticket).loaded_minor}
            if not self.withdraw_absent:
                at_risk |= absent
            refuse_untraced_splits(plan.orders, at_risk, new)
            if absent:
                knows_orders = absent <= plan.orders.places.keys()
                plan.notes.append(_explain_unmatched(knows_orders, withdraw_absent=self.withdraw_absent))
        no_rows = ListedCredit(Place("", ""))
        for ticket in absent:
            # Even in a list without statuses, a missing ticket is absent rather than lowered to zero.
            self.compare(published[ticket], no_rows, has_statuses=True, has_moved=False)

    def _raise_credit(self, credit: TicketCredit, after_minor: int) -> None:
        self.plan.raised[credit.ticket] = after_minor
        self.plan.added.add(after_minor - credit.amount_minor)
        once_imported_minor = min(after_minor, credit.imported_minor)
        self.plan.restored.add(once_imported_minor - credit.amount_minor)

    def _lower_credit(self, credit: TicketCredit, after_minor: int) -> None:
        """Take the credit that was never loaded first (spec/tickets.md, "Amounts").

        If 50.00 falls to 20.00 after 30.00 was loaded, 20.00 is withdrawn, and 10.00 is cancelled after loading.
        """
        self.plan.lowered[credit.ticket] = after_minor
        reduction_minor = credit.amount_minor - after_minor
        never_loaded_minor = max(0, credit.amount_minor - self.tickets.credit(credit.ticket).loaded_minor)
        withdrawn_minor = min(reduction_minor, never_loaded_minor)
        cancelled_minor = reduction_minor - withdrawn_minor
        self.plan.withdrawn.add(withdrawn_minor)
        if cancelled_minor:
            self.plan.cancelled[credit.ticket] = cancelled_minor

    def _correct_imported(self, credit: TicketCredit, listed: ListedCredit, after_minor: int) -> None:
        """Stop counting a wrong product as imported, or the shop would refund it (spec/tickets.md, "Totals")."""
        corrected = self.plan.orders.corrected
        if self.drops_product and unlisted_minor(credit, listed) > 0:
            corrected[credit.ticket] = listed.paid_minor + listed.cancelled_minor
        if credit.ticket in corrected:  # Like the figure that it replaces, it rises with later imports.
            corrected[credit.ticket] = max(corrected[credit.ticket], after_minor)
