"""Real programs: a till without the role `reader` corrects top-ups, the guest buys, and the ledger agrees."""

import json

import pytest

from tests.support.processes.commands import SETTLEMENT, TAPMESH, VENUE
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run_ok

pytestmark = pytest.mark.full


def until_notice(till, line, notice):
    reply = till.request(line, "amber")
    while reply["notice"] != notice:
        reply = till.program.until("amber")
    return reply


def refusal(till, line):
    return till.request(line, "refused")["reason"]


def top_up_receipt(till):
    return " ".join(till.request("receipt", "top_up_receipt")["text"].split())


def correct_cash_top_up(till):
    assert "no top-up" in refusal(till, "void topup")
    till.present()
    till.request("topup 500", "green")
    corrected = till.request("correct topup 50", "green", "red")
    till.remove_wristband()
    assert (corrected["operation"], corrected["amount_minor"], corrected["balance_minor"]) == (
        "top-up void",
        45_000,
        5000,
    )
    assert "Correction -450.00 Cash 50.00" in top_up_receipt(till)
    assert "already EUR 50.00" in refusal(till, "correct topup 50")


def void_card_top_up(till, ledger):
    for line, notice in (("topup 30", "armed"), ("card", "ask_terminal"), ("charged", "top_up_paid")):
        until_notice(till, line, notice)
    till.present()
    till.program.until("green")
    assert "another top-up of EUR 5.00" in refusal(till, "correct topup 35")
    until_notice(till, "void", "card_refund_due")
    assert "then count" in refusal(till, "count 50")
    eventually(lambda: "Card refunds still due" in run_ok(SETTLEMENT, "show", "--dir", ledger))
    assert "Void -30.00 Card 30.00 Card refunds still due 30.00" in top_up_receipt(till)
    until_notice(till, "card", "ask_terminal")
    assert until_notice(till, "charged", "top_up_refunded")["amount_minor"] == 3000
    assert "Void -30.00 Card 0.00 New balance" in top_up_receipt(till)
    assert "already voided" in refusal(till, "void")
    till.remove_wristband()


def test_voids_and_credits_reach_the_ledger(tmp_path, stack):
    office = create_office(tmp_path / "event")
    assert "EUR 5.00" in run_ok(VENUE, "limits", "--venue", office, "--credit-cap", "5", "--ceiling", "1000")
    ledger, gateway = enrol(office, "Ledger", "settlement"), enrol(office, "Gate", "gateway")
    till, bar = Reader(enrol(office, "Entrance", "till"), stack), Reader(enrol(office, "Bar", "reader"), stack)
    gate = stack.enter_context(start_gateway(gateway, port_of(stack.enter_context(start_settlement(ledger)))))
    till.start(peer_option(gate), "--card-terminal", "by hand")
    bar.start(peer_option(gate))
    correct_cash_top_up(till)
    void_card_top_up(till, ledger)
    till.present()
    assert "limited to EUR 5.00" in till.request("refund 5.01", "green", "red", "refused")["reason"]
    assert till.request("refund 5 goodwill", "green", "red")["balance_minor"] == 5500
    till.remove_wristband()
    assert bar.tap("sale 6.50")["balance_minor"] == 4850

    assert till.tap("topup 10", "other")["balance_minor"] == 1000
    till.request("close", "closed")
    assert "closed shift or night" in refusal(till, "void")
    till.request("open", "opened")
    assert "closed shift or night" in refusal(till, "void topup")
    report = till.request("count 60", "report")
    assert (report["drawer"]["difference_minor"], report["card_top_ups_minor"]) == (0, 0)
    assert (report["voided_top_ups_minor"], report["credits_by_reason"]) == (48_000, {"goodwill": 500})

    expected = {"top_up_cash": 6000, "card_liability": -5850, "venue_sales": -150}
    eventually(lambda: expected.items() <= ledger_report(ledger)["accounts"].items())
    takings = json.loads(run_ok(SETTLEMENT, "takings", "--dir", ledger, "--json"))
    assert (takings["total"]["topped_up_minor"], takings["total"]["paid_out_minor"]) == (6000, 0)
    assert [(row["type"], row["reason"], row["count"], row["amount_minor"]) for row in takings["adjustments"]] == [
        ("top_up_void", None, 2, 48_000),
        ("credit", "goodwill", 1, 500),
    ]
    assert takings["card_refunds_due"] == []
    for command in ("takings", "show"):
        text = " ".join(run_ok(SETTLEMENT, command, "--dir", ledger).split())
        assert "Entrance 2 480.00" in text and "Entrance: Goodwill 1 5.00" in text
    found = run_ok(TAPMESH, "cases", "find", "--amount", "500", "--dir", ledger)
    assert found.lower().count("top-up void") == 2 and "payout" not in found.lower().replace("a payout run", "")
    assert "credit without receipt" in found.lower()
