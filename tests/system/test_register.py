"""The register as staff has it: the real program without any network, killed when it hurts, and its drawer ties out."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from tests.programs import Line, Program, free_udp_port, run

VENUE: Final = "mesh.commands.venue:venue"
ALONE: Final = ("--no-mdns", "--listen", "127.0.0.1:0", "--json")
PRICES: Final = """Product;Price;VAT;Deposit;Staff
Beer;6,50;20;Cup;3,25
Fries;4,35;10;;
Cup;2;;;
"""


class Register:
    """One register: what is typed at it, and what it says."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self._stack = directory, stack
        self.nfc_port = free_udp_port()
        self.program: Program

    def open(self, *options: str, wristbands: bool = False) -> None:
        device = f"udp:127.0.0.1:{self.nfc_port}" if wristbands else "none"
        self.program = self._stack.enter_context(
            Program("reader.cli:reader", "run", "--dir", self.directory, "--device", device, *ALONE, *options)
        )
        self.program.until("ready")

    def types(self, text: str, *events: str) -> Line:
        """One line, and the next thing that it says of this kind."""
        self.program.type(text)
        return self.program.until(*events or ("amber", "paid", "refused", "drawer", "signed_in", "report", "receipt"))


def done(command: str, *arguments: str | Path) -> str:
    finished = run(command, *arguments)
    assert finished.returncode == 0, finished.stderr
    return finished.stdout


@pytest.fixture
def venue(tmp_path: Path) -> Path:
    """An office with a price list."""
    office = tmp_path / "office" / "event"
    office.parent.mkdir()
    done(VENUE, "init", office, "--name", "Riverside", "--zone", "field", "--per-tap-cap", "50")
    prices = office.parent / "prices.csv"
    prices.write_text(PRICES, encoding="utf-8")
    done("mesh.commands.catalogue:catalogue", "publish", prices, "--venue", office, "--no-mdns")
    return office


@pytest.fixture
def register(venue: Path, tmp_path: Path) -> Iterator[Register]:
    directory = tmp_path / "bar"
    done(VENUE, "enrol", "Bar A", "--role", "reader", "--role", "till", "--venue", venue, "--device", directory)
    with ExitStack() as stack:
        yield Register(directory, stack)


@pytest.mark.proves("S3.3", "S3.4", "S3.12", "S3.14")
def test_a_night_in_cash_ties_out_whatever_happened_to_the_power(register: Register) -> None:
    register.open()
    assert "not open" in register.types("cash")["reason"]
    register.types("float 100")
    register.types("order 2 beer, 1 cup back")
    assert register.types("cash 20")["change_minor"] == 500
    register.types("order fries")
    register.program.kill()
    register.open()
    register.types("order fries, 3 cup back")
    paid = register.types("cash")
    assert (paid["receipt"], paid["amount_minor"]) == (2, -165), "a guest who brings cups gets money back"
    receipt = register.types("receipt 1")
    assert re.search(r"2 Beer +13\.00", receipt["text"]) and "VAT 20%" in receipt["text"]
    register.types("back 1 1 beer")
    assert register.types("cash")["amount_minor"] == -650
    register.types("take out 50 safe")
    open_day = register.types("report")
    assert open_day["drawer"]["expected_minor"] is None, "whoever counts does not know what it should be"
    closed = register.types("count 56.85")
    assert closed["drawer"]["expected_minor"] == 10_000 + 1500 - 165 - 650 - 5000 == closed["drawer"]["counted_minor"]
    assert (closed["z"], closed["receipts"], closed["sold_minor"]) == (1, 3, 685)
    register.program.type("quit")
    assert register.program.wait() == 0


@pytest.mark.proves("S3.13")
@pytest.mark.full
def test_who_sells_signs_in_and_every_sale_says_so(venue: Path, register: Register, tmp_path: Path) -> None:
    people = tmp_path / "staff.csv"
    people.write_text("name,pin\nAnna,4711\nBen,4712\n", encoding="utf-8")
    done("mesh.commands.staff:staff", "publish", people, "--venue", venue, "--no-mdns")
    done(VENUE, "starter", "--venue", venue, "--out", tmp_path / "staff.starter")
    done("mesh.commands.device:device", "load", tmp_path / "staff.starter", "--dir", register.directory)
    register.open()
    register.types("float 10")
    assert "nobody is signed in" in register.types("order fries")["reason"]
    assert "nobody has this PIN" in register.types("sign in 1111")["reason"]
    for pin, name in (("4711", "Anna"), ("4712", "Ben")):
        assert register.types(f"sign in {pin}")["name"] == name
        register.types("order fries")
        register.types("cash")
    register.program.kill()
    register.open()
    register.types("served")  # The power may have gone before it was known that the last sale was seen.
    register.types("order fries")
    register.types("cash", "paid")
    sold = register.types("report")["cashiers"]
    assert {name: one["receipts"] for name, one in sold.items()} == {"Anna": 1, "Ben": 2}


@pytest.mark.proves("S3.2", "S3.15")
@pytest.mark.full
def test_a_card_whose_terminal_loses_the_line_is_charged_once(register: Register) -> None:
    with Program("reader.simulated_terminal:simulated_terminal", "--port", "0", "--json") as terminal:
        port = terminal.until("listening")["port"]
        register.open("--card-terminal", f"127.0.0.1:{port}")
        register.types("order fries")
        register.program.type("card")
        assert register.program.until("paid")["tenders"] == [{"kind": "card", "amount_minor": 435}]
        terminal.type("drops")
        terminal.until("does")
        register.types("order beer")
        register.program.type("card")
        while register.program.until("amber")["notice"] != "ask_terminal":
            pass
        register.program.kill()
        register.open("--card-terminal", f"127.0.0.1:{port}")
        assert register.types("wristband")["notice"] == "ask_terminal", "the power went: it is still not known"
        terminal.type("taken")
        assert terminal.until("taken")["amounts_minor"] == [435, 850]
        assert register.types("charged", "paid")["amount_minor"] == 850
        terminal.type("taken")
        assert terminal.until("taken")["amounts_minor"] == [435, 850], "and it was not asked again"


@pytest.mark.full
def test_vouchers_that_the_office_printed_pay_once_and_stand_in_the_report(
    venue: Path, register: Register, tmp_path: Path
) -> None:
    printed = tmp_path / "vouchers.csv"
    done(VENUE, "vouchers", "2", "5", "--venue", venue, "--out", printed)
    heads, *rows = printed.read_text(encoding="ascii").splitlines()
    (first, worth), (second, _) = (row.split(",") for row in rows)
    assert (heads, worth) == ("number,worth", "5.00") and first != second
    register.open()
    register.types("float 100")
    register.types("order beer")
    assert register.types(f"voucher {first[:-1]}{(int(first[-1]) + 1) % 10}")["notice"] == "no_voucher"
    assert register.types(f"voucher {first}")["notice"] == "still_to_pay"
    register.program.kill()
    register.open()
    assert register.types("cash", "paid")["tenders"] == [
        {"kind": "voucher", "amount_minor": 500},
        {"kind": "cash", "amount_minor": 350},
    ]
    register.types("order fries")
    used = register.types(f"voucher {first}")
    assert used["notice"] == "voucher_used" and "Bar A" in used["staff"]
    assert register.types(second)["notice"] == "voucher_worth_more"
    assert register.types("voucher")["tenders"] == [{"kind": "voucher", "amount_minor": 435}]
    assert "Voucher" in register.types("receipt")["text"]
    assert "goes back whole" in register.types("back 1 beer")["reason"]
    register.types("back 2")
    assert register.types("voucher")["amount_minor"] == -435
    register.types("order fries, beer")
    assert register.types(second)["notice"] == "still_to_pay", "it is good again"
    assert register.types("cash")["receipt"] == 4
    closed = register.types("count 111.35")
    assert closed["tenders"]["voucher"] == {"in_minor": 500 + 435 + 500, "back_minor": 435}
    assert closed["drawer"]["expected_minor"] == 10_000 + 350 + 785 == closed["drawer"]["counted_minor"]
    assert closed["sold_minor"] == 850 + 435 - 435 + 1285
