"""A real offline register: cash, cards and vouchers reconcile despite crashes."""

import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.processes.commands import CARD_TERMINAL, CATALOGUE, STAFF, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, publish_list
from tests.support.processes.programs import Program, run_ok
from tests.support.register.price_lists import PRICES
from tests.support.wording import ShiftNotice


@pytest.fixture
def venue(tmp_path: Path) -> Path:
    """An office with a price list."""
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    return office


@pytest.fixture
def register(venue: Path, stack: ExitStack) -> Reader:
    return Reader(enrol(venue, "Bar A", "reader", "till"), stack)


@pytest.mark.proves("S3.3", "S3.4", "S3.12", "S3.14")
def test_cash_drawer_reconciles_after_a_crash(register: Reader) -> None:
    register.start(nfc=False)
    assert "open the drawer" in register.request("cash")["reason"]
    register.request("float 100")
    register.request("order 2 beer, 1 cup back")
    assert register.request("cash 20")["change_minor"] == 500
    register.request("order fries")
    register.program.kill()
    register.start(nfc=False)
    register.request("order fries, 3 cup back")
    paid = register.request("cash")
    assert (paid["receipt"], paid["amount_minor"]) == (2, -165), "a guest who brings cups gets money back"
    receipt = register.request("receipt 1")
    assert re.search(r"2 Beer +13\.00", receipt["text"]) and "VAT 20%" in receipt["text"]
    register.request("back 1 1 beer")
    assert register.request("cash")["amount_minor"] == -650
    register.request("take out 50 safe")
    open_day = register.request("report")
    assert open_day["drawer"]["expected_minor"] is None, "whoever counts does not know what it should be"
    closed = register.request("count 56.85")
    assert closed["drawer"]["expected_minor"] == 10_000 + 1500 - 165 - 650 - 5000 == closed["drawer"]["counted_minor"]
    assert (closed["z"], closed["receipts"], closed["sold_minor"]) == (1, 3, 685)
    register.program.quit()


@pytest.mark.full
def test_count_waits_for_a_partly_paid_order_and_totals_exceed_one_payment(register: Reader) -> None:
    register.start("--card-terminal", "by hand", nfc=False)
    register.request("float 30000000")
    register.request("order 2 beer")
    register.request("cash 10")
    assert "an order is partly paid" in register.request("count 30000010")["reason"]
    register.request("card")
    register.program.kill()
    register.start("--card-terminal", "by hand", nfc=False)
    assert "a card payment has no result" in register.request("count 30000010", "refused", "report")["reason"]
    register.request("charged", "paid")
    register.request("put in 50000000")
    register.request("take out 40000000")
    drawer = register.request("count 40000010")["drawer"]
    assert drawer["expected_minor"] == drawer["counted_minor"] == 4_000_001_000
    register.program.kill()
    register.start(nfc=False)
    assert register.request("report")["drawer"]["float_minor"] == 4_000_001_000

    assert "above the maximum" in register.request("float 90071992547409.93")["reason"]
    register.request("float 90071992547409.92")
    register.request("put in 1")
    assert "too large to record" in register.request("count 1")["reason"]
    register.request("take out 1")
    assert register.request("count 90071992547409.92")["drawer"]["expected_minor"] == 2**53


@pytest.mark.full
def test_replacement_register_refunds_only_its_own_series(venue: Path, register: Reader) -> None:
    run_ok(VENUE, "retire", "Bar A", "--venue", venue)
    register.directory.rename(register.directory.with_name("broken"))
    register.directory = enrol(venue, "Bar A", "reader")
    register.start(nfc=False)
    for line in ("float 10", "order 2 fries", "cash"):
        register.request(line)
    receipt = register.request("receipt 1")
    assert (receipt["receipt"], receipt["receipt_id"]) == (1, "2-1") and "Receipt 2-1\n" in receipt["text"]
    for foreign in ("1", "1-1", "3-1"):
        assert "is from another register" in register.request(f"back {foreign}")["reason"]
    register.request("back 2-1 1 fries")
    assert register.request("cash")["amount_minor"] == -435
    assert "Refund of receipt 2-1" in register.request("receipt 2-2")["text"]


@pytest.mark.proves("S3.13")
@pytest.mark.full
def test_sales_are_attributed_to_the_signed_in_cashier(venue: Path, register: Reader) -> None:
    publish_list(venue, STAFF, "name,pin\nAnna,4711\nBen,4712\n")
    load_bootstrap_bundle(venue, register.directory)
    register.start(nfc=False)
    register.request("float 10")
    assert ShiftNotice.NOBODY_SIGNED_IN in register.request("order fries")["reason"]
    assert "wrong PIN" in register.request("sign in 1111")["reason"]
    for pin, name in (("4711", "Anna"), ("4712", "Ben")):
        assert register.request(f"sign in {pin}")["name"] == name
        register.request("order fries")
        register.request("cash")
    register.program.kill()
    register.start(nfc=False)
    register.request("served")  # The crash may have come before the last sale was marked as shown.
    register.request("order fries")
    register.request("cash", "paid")
    sold = register.request("report")["cashiers"]
    assert {name: one["receipts"] for name, one in sold.items()} == {"Anna": 1, "Ben": 2}


@pytest.mark.proves("S3.2", "S3.15")
@pytest.mark.full
def test_card_is_charged_once_when_the_terminal_disconnects(register: Reader) -> None:
    with Program(CARD_TERMINAL, "--port", "0", "--json") as terminal:
        port = terminal.until("listening")["port"]
        register.start("--card-terminal", f"127.0.0.1:{port}", nfc=False)
        register.request("order fries")
        assert register.program.request("card", "paid")["tenders"] == [{"kind": "card", "amount_minor": 435}]
        terminal.request("drops", "does")
        register.request("order beer")
        register.program.type("card")
        while register.program.until("amber")["notice"] != "ask_terminal":
            pass
        register.program.kill()
        register.start("--card-terminal", f"127.0.0.1:{port}", nfc=False)
        assert register.program.until("amber")["notice"] == "ask_terminal", "the power went: it is still not known"
        assert register.request("card")["notice"] == "ask_terminal", "no payment starts until staff have answered"
        assert terminal.request("taken", "taken")["amounts_minor"] == [435, 850]
        assert register.request("charged", "paid")["amount_minor"] == 850
        assert terminal.request("taken", "taken")["amounts_minor"] == [435, 850], "and it was not asked again"


@pytest.mark.full
def test_vouchers_pay_once_and_appear_in_the_report(venue: Path, register: Reader, tmp_path: Path) -> None:
    printed = tmp_path / "vouchers.csv"
    run_ok(VENUE, "vouchers", "2", "5", "--venue", venue, "--out", printed)
    heads, *rows = printed.read_text(encoding="ascii").splitlines()
    (first, worth), (second, _) = (row.split(",") for row in rows)
    assert (heads, worth) == ("number,worth", "5.00") and first != second
    register.start(nfc=False)
    register.request("float 100")
    register.request("order beer")
    assert register.request(f"voucher {first[:-1]}{(int(first[-1]) + 1) % 10}")["notice"] == "no_voucher"
    assert register.request(f"voucher {first}")["notice"] == "still_to_pay"
    register.program.kill()
    register.start(nfc=False)
    assert register.request("cash", "paid")["tenders"] == [
        {"kind": "voucher", "amount_minor": 500},
        {"kind": "cash", "amount_minor": 350},
    ]
    register.request("order fries")
    used = register.request(f"voucher {first}")
    assert used["notice"] == "voucher_used" and "Bar A" in used["staff"]
    assert register.request(second)["notice"] == "voucher_worth_more"
    assert register.request("voucher")["tenders"] == [{"kind": "voucher", "amount_minor": 435}]
    assert "Voucher" in register.request("receipt")["text"]
    assert "only be refunded in full" in register.request("back 1 beer")["reason"]
    register.request("back 2")
    assert register.request("voucher")["amount_minor"] == -435
    register.request("order fries, beer")
    assert register.request(second)["notice"] == "still_to_pay", "it is good again"
    assert register.request("cash")["receipt"] == 4
    closed = register.request("count 111.35")
    assert closed["tenders"]["voucher"] == {"in_minor": 500 + 435 + 500, "back_minor": 435}
    assert closed["drawer"]["expected_minor"] == 10_000 + 350 + 785 == closed["drawer"]["counted_minor"]
    assert closed["sold_minor"] == 850 + 435 - 435 + 1285


@pytest.mark.full
def test_till_without_the_reader_role_continues_its_receipts_after_a_restart(venue: Path, stack: ExitStack) -> None:
    till = Reader(enrol(venue, "Till", "till"), stack)
    till.start(nfc=False)
    till.request("float 100")
    till.request("order fries")
    assert till.request("cash")["receipt"] == 1
    till.program.quit()
    till.start(nfc=False)
    assert till.request("void")["amount_minor"] == 435
    assert till.request("cash")["receipt"] == 2
