"""Real bars that lack a way to pay: they refuse before the tap, return deposits in cash, or owe a refund's rest."""

import csv

import pytest

from tests.support.fiscal.processes import World
from tests.support.processes.commands import CATALOGUE, SETTLEMENT, VENUE
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    port_of,
    publish_list,
    start_settlement,
)
from tests.support.processes.programs import eventually, run_ok
from tests.support.register.price_lists import PRICES

pytestmark = pytest.mark.full


def test_deposit_goes_back_in_cash_and_reaches_the_z_report_and_the_ledger(tmp_path, stack):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    books = enrol(office, "books", "settlement")
    service, bar = stack.enter_context(start_settlement(books)), Reader(enrol(office, "Bar B", "reader"), stack)
    bar.start(f"--upstream=https://{HOST}:{port_of(service)}")
    for line in ("topup 20", "refund 3", "payout", "issue", "correct", "reissue 3f9a-77c2 not 1"):
        bar.request("sale 1")
        refused = bar.request(line)
        assert "send the guest to a till" in refused["reason"] and refused["ended"]["amount_minor"] == 100
    assert not {"topup", "card", "print"} & set(" ".join(bar.request("help", "help")["commands"]).split())

    assert bar.request("order 3 cup back, fries")["amount_minor"] == 165
    bar.present()
    assert bar.program.until("red")["reason"] == "no_balance_yet", "a bar must not issue a blank wristband"
    bar.request("float 100")
    assert bar.request("cash")["change_minor"] == 165
    assert bar.request("count 98.35")["drawer"]["expected_minor"] == 9835

    def cash_in_the_ledger():
        path = tmp_path / "takings.csv"
        path.unlink(missing_ok=True)
        run_ok(SETTLEMENT, "takings", "--dir", books, "--csv", path)
        return [row["cash"] for row in csv.DictReader(path.read_text("utf-8-sig").splitlines())]

    eventually(lambda: cash_in_the_ledger() == ["-1.65"])
    report = ledger_report(books)
    assert report["balanced"] and not report["accounts"].get("card_liability")


def test_register_without_an_antenna_refuses_wristband_orders_and_never_asks_for_one(tmp_path, stack):
    stall = Reader(enrol(create_office(tmp_path / "event"), "Stall", "reader", "till"), stack)
    stall.start("--card-terminal", "by hand", nfc=False)
    assert "no NFC reader" in stall.request("topup 20")["reason"], "a card would be charged for nothing"
    assert stall.request("sale 8")["staff"] == "sale of EUR 8.00: take the payment and type 'card', or cancel."
    assert "no NFC reader" in stall.request("part 3")["reason"]
    stall.request("float 50")
    assert "Take the payment and type 'cash' or 'card'." in stall.request("cash 3")["staff"]


def test_rest_of_a_refund_is_owed_across_a_restart_and_blocks_no_sale(tmp_path, stack):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    bar = Reader(enrol(office, "Bar", "reader", "till"), stack)
    bar.start()
    number = bar.tap("topup 20")["wristband"]
    bar.tap("order fries, cup back")
    bar.request("back 1 fries")
    bar.present()
    assert bar.program.until("amber")["amount_minor"] == 200
    bar.wristband.kill()
    assert number in bar.request("abandon")["staff"]
    bar.program.kill()
    bar.start()
    assert "has 0 of 'fries' left to refund" in bar.request("back 1 fries")["reason"]
    assert bar.tap("topup 5", "next guest")["event"] == "green"
    assert bar.tap("back 1")["balance_minor"] == 1800, "the cup is charged again, and its 2.00 are still owed"


def test_owed_refund_is_declared_in_fiscal_mode(tmp_path, stack):
    office, world = create_office(tmp_path / "event"), World(tmp_path)
    stack.enter_context(world.trial)
    run_ok(VENUE, "edit", "--fiscal", "fr", "--venue", office)
    publish_list(office, CATALOGUE, PRICES.replace("Cup;2;;;", "Cup;2;20;;\nBar;1;20;;"))
    books = enrol(office, "books", "settlement")
    service, bar = stack.enter_context(start_settlement(books)), Reader(enrol(office, "Bar A", "reader", "till"), stack)
    bar.start(f"--upstream=https://{HOST}:{port_of(service)}")
    bar.tap("topup 20")
    bar.tap("order fries, cup back")
    bar.request("back 1 fries")
    bar.present()
    bar.program.until("amber")
    bar.wristband.kill()
    assert "Do not pay the EUR 2.00" in bar.request("abandon")["staff"]
    world.set_up(books)
    with world.agent(directory=books) as agent:
        assert [agent.until("declared")["receipt"] for _ in range(2)] == [1, 2]
    journal = world.journal()
    (refund,) = (record for record in journal["records"] if record["operation"] == "CORRECTION")
    assert (refund["total"], refund["vat_codes"]) == ("-4.35", ["REDUCED_1"])
    assert journal["is_unbroken"] and not journal["open_intentions"]
