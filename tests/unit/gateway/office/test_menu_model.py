"""Random edits of the price list's table, compared with what registers then charge and pay out."""

import json
from random import Random

import pytest
import trio

from gateway.office.form_data import FormData
from gateway.office.menu_edit import MenuEdit, editable_table
from mesh.errors import LocalError
from mesh.office.list_import import import_prices
from mesh.office.renames import NO_RENAMES
from mesh.office.settings import new_event_fields
from mesh.office.spreadsheets.grid import ignore_note
from mesh.office.state import load_office
from mesh.office.venue import create_venue
from mesh.payments.formats.currency import Currency
from tests.support.menu import TICKED
from tests.support.register.typed_orders import order
from tests.support.tiers import seed_sweep

EUR = Currency("EUR", 2)
NAMES = ("Lager", "Gin", "Wine", "Cup", "Mug", "Jug", "Souvenir")
PRICES = ("2.00", "3.00", "5.00", "8.00")
FIRST = b"product;price;deposit\nLager;5;Cup\nGin;8;\nWine;5;Mug\nCup;2;\nMug;3;\n"


class Event:
    def __init__(self, venue):
        self.venue = venue
        trio.run(create_venue, venue, "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
        self.publish(FIRST)

    def publish(self, source, renames=NO_RENAMES):
        """Return the sentences of the preview."""
        preview = import_prices(self.venue, source, ignore_note, lambda *preview: None, renames=renames)
        self.catalogue = trio.run(load_office, self.venue).views.catalogue.current()
        self.table = editable_table(self.catalogue, EUR)
        return [*preview.advice, *preview.review.warnings]

    def rows(self):
        return [{"origin": index, **cells} for index, cells in enumerate(self.table.rows)]

    def submit(self, rows):
        """Submit the table with these rows, and with all others removed."""
        origins = {row.get("origin") for row in rows}
        lines = [(row, False) for row in rows] + [(row, True) for row in self.rows() if row["origin"] not in origins]
        columns = self.table.columns
        field = [[row.get("origin"), removed, *(row.get(key, "") for key in columns), ""] for row, removed in lines]
        edit = MenuEdit.read(FormData({"rows": [json.dumps(field)]}, {}), self.table)
        return self.publish(lambda current: edit.apply(current, ignore_note), edit.renames)

    def buttons(self):
        """Return what a register charges for each product, or pays out for its return."""
        products, deposits = self.catalogue.products, self.catalogue.deposits
        texts = {one.name: f"1 {one.name} back" if one in deposits else f"1 {one.name}" for one in products}
        return {name: order(text, *products).total_minor for name, text in texts.items()}


def edit_at_random(rng, rows):
    row, unused = rng.choice(rows), [name for name in NAMES if all(row["product"] != name for row in rows)]
    match rng.choice(("price", "deposit", "deposit", "tick", "rename", "swap", "add", "remove")):
        case "price":
            row["price"] = rng.choice(PRICES)
        case "deposit":
            row["deposit"] = rng.choice(("", rng.choice(rows)["product"]))
        case "tick":
            row["returnable"] = "" if row["returnable"] else TICKED
        case "rename" if unused:
            row["product"] = rng.choice(unused)
        case "swap":
            other = rng.choice(rows)
            row["product"], other["product"] = other["product"], row["product"]
        case "add" if unused:
            cells = {"price": rng.choice(PRICES), "deposit": "", "returnable": rng.choice(("", TICKED))}
            rows.append({"product": rng.choice(unused), **cells})
        case "remove" if len(rows) > 1:
            rows.remove(row)


def promised_buttons(rows, shown):
    """Return the buttons that the rows describe, or None if they contradict each other."""
    old_deposits = {row["deposit"] for row in shown} | {row["product"] for row in shown if row["returnable"]}
    by_old_name = {shown[row["origin"]]["product"]: row for row in rows if "origin" in row}
    by_name = {name: row for name, row in by_old_name.items() if name in old_deposits}
    by_name |= {row["product"]: row for row in rows}
    buttons = {}
    for row in rows:
        amount = EUR.parse(row["price"])
        if row["deposit"]:
            deposit = by_name.get(row["deposit"])
            if not (deposit and deposit["returnable"]) or (row["returnable"] and deposit is not row):
                return None
            amount += 0 if deposit is row else EUR.parse(deposit["price"])
        buttons[row["product"]] = -amount if row["returnable"] else amount
    return buttons


def check_payouts_are_named(before, after, sentences):
    for name, amount in after.items():
        if amount < 0 and before.get(name) != amount:
            paid = EUR.format(-amount)
            phrases = (
                f"{name} becomes a deposit: it is not on sale, and each return pays out {paid}",
                f"called {name}, and stays returnable: it is not on sale, and each return pays out {paid}",
                f"{name} will refund {paid}",
            )
            assert any(phrase in sentence for phrase in phrases for sentence in sentences)


@pytest.mark.parametrize("seed", seed_sweep(range(40), quick=2))
def test_registers_do_what_the_table_says(tmp_path, seed):
    rng, event = Random(seed), Event(tmp_path / "event")
    for _ in range(25):
        before, products, shown, rows = event.buttons(), event.catalogue.products, event.rows(), event.rows()
        for _ in range(rng.randint(1, 3)):
            edit_at_random(rng, rows)
        if (promised := promised_buttons(rows, shown)) is None:
            with pytest.raises(LocalError):
                event.submit(rows)
            continue
        sentences = event.submit(rows)
        assert event.buttons() == promised, "each edit takes effect, and nothing else changes"
        check_payouts_are_named(before, promised, sentences)

        if rng.random() < 0.3:
            origins = {product.number: index for index, product in enumerate(event.catalogue.products)}
            sentences = event.submit([row | {"origin": origins.get(products[row["origin"]].number)} for row in shown])
            assert event.catalogue.products == products, "one edit undoes another"
            check_payouts_are_named(promised, before, sentences)
        elif rng.random() < 0.2:
            lines = (f"{row['product']};{rng.choice(PRICES)}" for row in rows)
            sentences = event.publish("\n".join(["product;price", *lines]).encode())
            assert {one.name for one in event.catalogue.deposits} == {name for name in promised if promised[name] < 0}
            check_payouts_are_named(promised, event.buttons(), sentences)
