"""Whatever a shop has done, paid credit is refunded unless it was loaded, and the books list what that can cost."""

import random
from dataclasses import dataclass
from itertools import pairwise

import pytest

from mesh.office.tickets.books import MAY_BE_REBOOKED, Fate, read_books
from mesh.office.tickets.importing import plan_import
from mesh.office.tickets.orders import ShopOrders
from mesh.office.tickets.shop_list import read_shop_list
from mesh.payments.formats.ticket_code import ticket_id
from tests.support.histories.tickets import KEY, VENUE, TicketScene
from tests.support.tiers import seed_sweep

ORDINARY = ("sell", "add", "rename", "cancel")
CHANGES = (*ORDINARY, "move", "rebook", "split", "merge", "reprice", "vanish", "refund", "check in")


@dataclass
class Ticket:
    order: str
    code: str
    euros: int
    status: str = "paid"


class Shop:
    """It has the money of a cancelled ticket until that is refunded."""

    def __init__(self, name, headings, rng):
        self.name = name
        self.headings = headings
        self.rng = rng
        self.tickets = []
        self.codes = []
        self.shown_minor = 0
        self.loaded_minor = 0
        self.rebooked = {}
        self.exports = []
        for _ in range(3):
            self.sell(rng.randrange(1, 30))

    def new_code(self):
        self.codes.append(f"{self.name[0]}{len(self.codes):06}")
        return self.codes[-1]

    def sell(self, euros):
        self.tickets.append(Ticket(f"{self.name}{len(self.codes)}", self.new_code(), euros))

    def change(self, kind):
        paid = [ticket for ticket in self.tickets if ticket.status == "paid"]
        if kind == "sell" or len(paid) < 2:
            self.sell(self.rng.randrange(1, 30))
            return
        ticket, other = self.rng.sample(paid, 2)
        part = self.rng.randint(0, ticket.euros)
        if kind in {"move", "merge", "vanish"}:
            self.tickets.remove(ticket)
        match kind:
            case "add":
                ticket.euros += 5
            case "rename":
                ticket.code = self.new_code()
            case "move":
                self.sell(ticket.euros)
            case "rebook":
                ticket.status = "cancelled"
                self.sell(ticket.euros)
                self.rebooked[ticket.order] = self.tickets[-1].order
            case "split":
                ticket.euros -= part
                self.sell(part)
            case "merge":
                other.euros += ticket.euros
            case "reprice":
                ticket.euros = part
            case "cancel" | "refund" | "check in":
                ticket.status = {"cancel": "cancelled", "refund": "refunded", "check in": "Checked In"}[kind]

    def export(self, *, is_partial):
        shown = self.rng.sample(self.tickets, self.rng.randint(1, len(self.tickets))) if is_partial else self.tickets
        self.shown_minor = sum(100 * ticket.euros for ticket in shown if ticket.status in {"paid", "cancelled"})
        self.exports.append({ticket.order: ticket.euros for ticket in shown if ticket.status == "paid"})
        rows = (f"{ticket.order},1,{ticket.code},{ticket.euros},{ticket.status}" for ticket in shown)
        return "\n".join([self.headings, *rows]).encode()

    def has_sold_since(self, order):
        """Return True if an export shows more credit for another order, after one that had this order."""
        first = next(index for index, export in enumerate(self.exports) if order in export)
        return any(
            euros > before.get(other, 0)
            for before, after in pairwise(self.exports[first:])
            for other, euros in after.items()
            if other != order
        )


def run_event(rng, *, is_ordinary):
    """Return the shops and the office's final books."""
    shops = [Shop("North", "order,position,code,credit,status", rng)]
    if rng.random() < 0.5:
        shops.append(Shop("South", "order id,position,barcode,credit,status", rng))
    scene = TicketScene()
    orders = ShopOrders()
    gate = scene.gates[0]
    for shop in shops * 4:
        for _ in range(rng.randrange(3)):
            shop.change(rng.choice(ORDINARY if is_ordinary else CHANGES))
        data = shop.export(is_partial=not is_ordinary and rng.random() < 0.15)
        listed = read_shop_list(data, KEY).with_statuses(None, ())
        withdraw_absent = len(shops) == 1 and rng.random() < 0.3
        plan = plan_import(scene.holdings().views, listed, orders, (), withdraw_absent=withdraw_absent)
        orders = plan.orders
        scene.sign(plan.entries())
        tickets = scene.holdings().views.tickets
        ticket = tickets.ticket_of(ticket_id(KEY, rng.choice(shop.codes)))
        if tickets.credit(ticket).next_part():
            shop.loaded_minor += scene.load(ticket, gate).tap.amount_minor
    scene.end_event()
    is_gate_lost = not is_ordinary and rng.random() < 0.1
    return shops, read_books(
        scene.holdings(revocations=[VENUE.revocation(gate.device)] if is_gate_lost else []), orders
    )


@pytest.mark.parametrize("seed", seed_sweep(range(200)))
def test_safe_refunds_exceed_what_the_shop_has_left_only_by_the_uncovered_loads(seed):
    rng = random.Random(seed)
    for _ in range(8):
        shops, books = run_event(rng, is_ordinary=False)
        for shop in shops:
            safe = [item for item in books.items if item.is_safe and item.place.order.startswith(shop.name)]
            uncovered_minor = sum(minor for place, _, minor in books.uncovered if place.order.startswith(shop.name))
            known_minor = 0 if books.lost_tills else shop.loaded_minor  # The only gate that loads may be revoked.
            assert sum(item.amount_minor for item in safe) <= shop.shown_minor - known_minor + uncovered_minor
            paid = shop.exports[-1]
            never_loaded = (item for item in safe if item.fate is Fate.NEVER_LOADED)
            assert all(item.amount_minor <= 100 * paid[item.place.order] for item in never_loaded)
            # A rebooking shows only once the new order has been exported as paid.
            rebooked = {order for order, again in shop.rebooked.items() if any(again in one for one in shop.exports)}
            assert rebooked.isdisjoint(item.place.order for item in safe)


@pytest.mark.parametrize("seed", seed_sweep(range(200)))
def test_ordinary_changes_withhold_only_possible_rebookings_and_loaded_credit(seed):
    shops, books = run_event(random.Random(seed), is_ordinary=True)
    for shop in shops:
        items = [item for item in books.items if item.place.order.startswith(shop.name)]
        doubted = [item for item in items if item.obstacle == MAY_BE_REBOOKED]
        assert all(item.fate is Fate.WITHDRAWN and shop.has_sold_since(item.place.order) for item in doubted)
        unsafe = (item for item in items if not item.is_safe and item not in doubted)
        assert all(item.fate is Fate.CANCELLED for item in unsafe)
