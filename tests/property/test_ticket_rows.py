"""A ticket has the credit of each row that was last seen as paid, or as pending after it was paid."""

import random

import pytest

from mesh.office.tickets.importing import plan_import
from mesh.office.tickets.orders import ShopOrders, load_orders, save_orders
from mesh.office.tickets.shop_list import read_shop_list
from mesh.payments.formats.ticket_code import ticket_id
from tests.support.histories.tickets import KEY, TicketScene
from tests.support.ticket_shop import CREDIT, code_of, export, order
from tests.support.tiers import seed_sweep

PRICES = (10, 10, 20, 30, 50)
STATUSES = ("paid", "paid", "pending", "expired", "canceled")


def draw_exports(rng, *, may_be_partial):
    """Yield the exports of one order, each with the credit that its ticket has afterwards."""
    prices, credited = [], {}
    for _ in range(6):
        prices += rng.choices(PRICES, k=rng.randint(not prices, 1))
        ticket, *rows = order("ANNAS", *((str(price), rng.choice(STATUSES)) for price in prices))
        if may_be_partial and rng.random() < 0.4:
            rows = rng.sample(rows, rng.randint(1, len(rows)))
        for row in rows:
            if row.status == "paid":
                credited[row.number] = 100 * int(row.price)
            elif row.status == "canceled":
                credited.pop(row.number, None)
        yield read_shop_list(export([ticket, *rows]), KEY), sum(credited.values())


def import_list(scene, shop, orders):
    """Return the office's new record, and the ticket's credit."""
    plan = plan_import(scene.holdings().views, shop, orders, [CREDIT])
    scene.sign(plan.entries())
    return plan.orders, scene.credit(ticket_id(KEY, code_of("ANNAS"))).amount_minor


@pytest.mark.parametrize("seed", seed_sweep(range(200)))
def test_credit_follows_its_rows_through_any_exports(seed, tmp_path):
    rng = random.Random(seed)
    for number in range(8):
        scene, office = TicketScene(), tmp_path / str(number)
        office.mkdir()
        for shop, expected_minor in draw_exports(rng, may_be_partial=True):
            orders, amount_minor = import_list(scene, shop, load_orders(office))
            save_orders(office, orders)
            assert amount_minor == expected_minor


@pytest.mark.parametrize("seed", seed_sweep(range(200)))
def test_office_without_a_record_gives_what_is_paid_and_nothing_that_never_was(seed):
    rng = random.Random(seed)
    for _ in range(8):
        scene, before_minor = TicketScene(), 0
        for shop, _ in draw_exports(rng, may_be_partial=False):
            _, amount_minor = import_list(scene, shop, ShopOrders())
            paid_minor = sum(100 * int(row.amount) for row in shop.rows if row.add_on_to and row.status == "paid")
            assert paid_minor <= amount_minor <= max(paid_minor, before_minor)
            before_minor = amount_minor
