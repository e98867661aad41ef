"""No row without evidence of payment raises a balance, whatever other columns a shop's list has."""

import csv
import io
import random

import pytest

from mesh.office.tickets.importing import plan_import
from mesh.office.tickets.orders import ShopOrders
from mesh.office.tickets.shop_columns import IGNORED, UNCLEAR
from mesh.office.tickets.shop_list import BadShopList, read_shop_list
from mesh.payments.formats.ticket_code import ticket_id
from tests.support.histories.tickets import KEY, TicketScene
from tests.support.tiers import seed_sweep

STATUS_HEADINGS = ("Status", "Payment status", "Statut de la commande", "Zustand", "Refunded?", "Date (cancelled)", "")
STATUSES = (
    ("paid", ("refunded", "pending", "paid back", "completed refund", "")),
    ("Validé", ("Remboursé", "Refusé", "payé partiellement")),
    ("", ("x", "2031-07-02", "30,00", "-")),
    ("yes", ("no", "")),
    ("0", ("1",)),
    ("paid (cash)", ("paid (chargeback)", "paid (50%)", "paid by mistake")),
)
"""How a shop marks a paid row, and how it marks the others."""
PRODUCT_HEADINGS = ("Product", "Tarif", "Kategorie", "Description", "Ticket type")
OTHER_COLUMNS = {
    "Name": ("Ann", "Bob", "Paid"),
    "Email": ("ann@example.org", ""),
    "Event": ("Riverside",),
    "Quantity": ("1",),
    "Order status": ("completed",),
    "Blocked": ("", "no"),
    "Shirt": ("S", "M", ""),
    "Comment": ("",),
}


def make_list(rng):
    """Return a file, the credit that was paid, the columns that tell, and the status of a paid row."""
    paid, others = rng.choice(STATUSES)
    telling = {"status": rng.choice(STATUS_HEADINGS), "shop product": rng.choice(PRODUCT_HEADINGS)}
    telling = {use: heading for use, heading in telling.items() if rng.random() < 0.7}
    extras = rng.sample(sorted(OTHER_COLUMNS), rng.randrange(4))
    amount_heading = rng.choice(("credit", "Betrag"))
    if "shop product" in telling and "Name" not in extras and rng.random() < 0.3:
        telling["shop product"] = "Name"
    # Under "credit", a column of names or of one ticket type cannot say that the amount is something else.
    amount_heading = "Price" if telling.get("shop product") in {"Name", "Ticket type"} else amount_heading
    if "status" in telling and "Quantity" not in extras and rng.random() < 0.2:
        telling["status"], paid, others = "Quantity", "1", ("-1", "(1)", "0")
    rows, owed, paid_share = [], {}, rng.choice((0, 0.5, 0.99))
    for _ in range(rng.choice((1, 2, 5, 130))):
        code, euros = f"{rng.getrandbits(64):016x}7", rng.randrange(1, 100)
        is_paid = "status" not in telling or rng.random() < paid_share
        is_credit = "shop product" not in telling or rng.random() < 0.7
        cells = {"status": paid if is_paid else rng.choice(others), "shop product": "Pass"}
        if is_credit:
            cells["shop product"] = rng.choice(("Credit", "credit", "CREDIT"))
        rows.append([code, euros, *map(cells.get, telling), *(rng.choice(OTHER_COLUMNS[name]) for name in extras)])
        if is_paid and is_credit:
            owed[ticket_id(KEY, code)] = 100 * euros
    if (
        paid
        and "status" in telling
        and telling["status"] not in STATUS_HEADINGS[:2]
        and not any(row[2] for row in rows)
    ):
        return make_list(rng)  # A column with an unknown heading and no cells says nothing, like an unused "Comment".
    header = [rng.choice(("ticket code", "Barcode")), amount_heading, *telling.values(), *extras]
    order, file = rng.sample(range(len(header)), len(header)), io.StringIO()
    csv.writer(file, delimiter=rng.choice(",;\t")).writerows([row[index] for index in order] for row in (header, *rows))
    uses = {"ABCDEFGH"[order.index(index)]: use for index, use in enumerate(telling, 2)}
    return file.getvalue().encode(), owed, uses, paid


def raised(views, shop):
    """Import as an organiser who chooses the credit, if the list offers products."""
    if shop.products and "credit" not in map(str.lower, shop.products):
        return {}
    return plan_import(views, shop, ShopOrders(), ["Credit"] if shop.products else []).raised


@pytest.mark.parametrize("seed", seed_sweep(range(200)))
def test_only_paid_credit_raises_a_balance(seed):
    rng, views, unasked = random.Random(seed), TicketScene().holdings().views, 0
    for _ in range(60):
        data, owed, uses, paid = make_list(rng)
        try:
            shop = read_shop_list(data, KEY)
            assert raised(views, shop).items() <= owed.items(), data
            columns, unasked = shop.columns, unasked + 1
        except BadShopList as refusal:
            columns = refusal.columns or shop.columns
        # An organiser who answers truthfully gets exactly the paid credit.
        ignored = {one.letters: IGNORED for one in columns if one.use in {UNCLEAR, "status"}}
        choices = {
            letters: use for letters, use in (ignored | uses).items() if letters in {one.letters for one in columns}
        }
        shop = read_shop_list(data, KEY, choices.items())
        if "status" in choices.values():
            shop = shop.with_statuses({paid} & shop.statuses.keys())
        assert raised(views, shop) == owed, data
    assert unasked
