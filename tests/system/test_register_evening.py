"""An evening with real programs: two bars, an offline stall, three cashiers and sixty products.

Random orders are paid by mixed methods while the card terminal disconnects, the printer runs out of paper, the network
fails and a register crashes. Drawers, receipts, cards, wristbands, the ledger and an independent audit must all match
the expected totals.
"""

import csv
import json
import random
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.hardware.printer import FAULTS
from tests.support.paths import TREE
from tests.support.processes.commands import CARD_TERMINAL, CATALOGUE, LOG, SETTLEMENT, STAFF, VENUE
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Line, Program, run_ok

NAMES: Final = [
    f"{first} {second}"
    for first, second in product(
        ("Amber", "Blue", "Golden", "Green", "Little", "Old"),
        ("ale", "bun", "cider", "fizz", "juice", "mule", "pie", "soup", "toddy", "wrap"),
    )
]
FOOD: Final = ("bun", "pie", "soup", "wrap")
PRICES: Final = {name.casefold(): 250 + 35 * at for at, name in enumerate(NAMES)}
CUP: Final = 200


class Register(Reader):
    """A register with its expected totals, which the test computes independently."""

    def __init__(self, name: str, directory: Path, stack: ExitStack, options: tuple[str, ...]) -> None:
        super().__init__(directory, stack)
        self.name, self.options, self.cash_minor = name, options, 10_000
        self.receipts = self.by_wristband_minor = self.by_card_minor = 0


class Evening:
    """The venue, its registers and a seeded source of orders."""

    def __init__(self, directory: Path, stack: ExitStack, seed: int) -> None:
        self.directory, self.stack, self.rng = directory, stack, random.Random(seed)
        self.office, self.books = directory / "event", directory / "books"
        create_office(self.office, cap=300)
        run_ok(VENUE, "limits", "--venue", self.office, "--ceiling", "9000", "--velocity", "9000/5m")
        publish_list(self.office, CATALOGUE, self._prices())
        publish_list(self.office, STAFF, "name,pin\nAnna,4711\nBen,4712\nCleo,4713\n")
        self.settlement = port_of(stack.enter_context(start_settlement(enrol(self.office, "Books", "settlement"))))
        enrol(self.office, "Gate", "gateway")
        self.gate_port = 0
        self.terminal = stack.enter_context(Program(CARD_TERMINAL, "--port", "0", "--json"))
        cards = f"{HOST}:{self.terminal.until('listening')['port']}"
        printer = NetworkPrinter(stack, FAULTS["no paper"][0])
        self.connect_gateway()
        beside = ("--card-terminal", cards, printer.option)
        linked = ("--peer", f"{HOST}:{self.gate_port}")
        self.bars = [
            Register(name, enrol(self.office, name, "reader", "till"), stack, (*beside, *peers))
            for name, peers in (("Bar A", linked), ("Bar B", linked), ("Stall", ()))
        ]
        self.guests = [directory / f"band-{number}" for number in range(4)]
        self.left = Counter[Path]()

    def _prices(self) -> str:
        rows = [
            f"{name};{PRICES[name.casefold()] / 100:.2f};{10 if name.endswith(FOOD) else 20};"
            f"{'' if name.endswith(FOOD) else 'Cup'};{name.split()[0]}"
            for name in NAMES
        ]
        return "\n".join(("product;price;vat;deposit;category", *rows, "Cup;2;;;", ""))

    def connect_gateway(self) -> None:
        """Start the gateway that links the bars to each other and to the settlement service."""
        listen = f"--listen={HOST}:{self.gate_port}"
        self.gate = self.stack.enter_context(start_gateway(self.directory / "gate", self.settlement, listen))
        self.gate_port = port_of(self.gate)

    def kill_gateway(self) -> None:
        self.gate.kill()

    def open_registers(self) -> None:
        for bar, pin in zip(self.bars, ("4711", "4712", "4713"), strict=True):
            bar.start(*bar.options)
            bar.request(f"sign in {pin}", "signed_in")
            bar.request("Float 100,00", "drawer")

    def order(self, bar: Register) -> tuple[str, int]:
        """Return a random order and its expected total."""
        chosen = self.rng.sample(NAMES, self.rng.randint(1, 3))
        items, total, cups = [], 0, 0
        for name in chosen:
            quantity = self.rng.randint(1, 3)
            typed = self.rng.choice((name, name.upper(), name.lower()))
            items.append(f"{quantity} {typed}" if quantity > 1 or self.rng.random() < 0.5 else typed)
            total += quantity * PRICES[name.casefold()]
            cups += 0 if name.endswith(FOOD) else quantity
        back = self.rng.choice((0, 0, 1, 2))
        if back:
            items.append(f"{back} cup back")
        return f"{self.rng.choice(('order', 'Order', 'ORDER'))} {', '.join(items)}", total + CUP * (cups - back)

    def sell(self, bar: Register) -> None:
        text, total = self.order(bar)
        assert bar.request(text, "amber", "refused").get("amount_minor") == abs(total), text
        bar.receipts += 1
        wristbands = () if bar.name == "Stall" else (self.by_wristband, self.by_wristband)
        self.rng.choice((*wristbands, self.by_cash, self.by_card, self.by_cash_and_card))(bar, total)

    def by_cash(self, bar: Register, total: int) -> None:
        handed = -(-total // 500) * 500
        paid = bar.request(f"cash {handed // 100}", "paid")
        assert (paid["amount_minor"], paid["change_minor"]) == (total, handed - total)
        bar.cash_minor += total

    def by_card(self, bar: Register, total: int) -> None:
        assert bar.request("card", "paid")["amount_minor"] == total
        bar.by_card_minor += total

    def by_wristband(self, bar: Register, total: int) -> None:
        guest = self.rng.choice(self.guests)
        if self.left[guest] < total:
            bar.request("cancel", "amber")
            bar.present(guest)
            assert bar.request("top up 250", "green")["balance_minor"] == self.left[guest] + 25_000
            bar.remove_wristband()
            self.left[guest] += 25_000
            bar.cash_minor += 25_000
            text, total = self.order(bar)
            bar.request(text, "amber")
        bar.present(guest)
        green = bar.program.until("green")
        bar.remove_wristband()
        self.left[guest] -= total
        bar.by_wristband_minor += total
        assert (green["amount_minor"], green["balance_minor"]) == (total, self.left[guest])

    def by_cash_and_card(self, bar: Register, total: int) -> None:
        """A part in cash, the rest by card."""
        assert bar.request("cash 1", "amber")["notice"] == "still_to_pay"
        bar.cash_minor += 100
        assert bar.request("card", "paid")["amount_minor"] == total
        bar.by_card_minor += total - 100

    def disconnect_terminal(self, bar: Register) -> None:
        """The terminal charges the card without responding, and staff confirm the charge."""
        self.terminal.request("drops", "does")
        text, total = self.order(bar)
        bar.request(text, "amber")
        bar.program.type("card")
        while bar.program.until("amber")["notice"] != "ask_terminal":
            pass
        self.terminal.request("pays", "does")
        assert bar.request("charged", "paid")["amount_minor"] == total
        bar.receipts += 1
        bar.by_card_minor += total

    def printer_has_no_paper(self, bar: Register) -> None:
        bar.program.type("print")
        while "out of paper" not in bar.program.until("refused")["reason"]:
            pass

    def crash_register(self, bar: Register) -> None:
        """Crash the register during a partially paid order."""
        text, total = self.order(bar)
        bar.request(text, "amber")
        assert bar.request("cash 1", "amber")["notice"] == "still_to_pay"
        bar.program.kill()
        bar.start(*bar.options)
        assert bar.request("cash", "paid")["amount_minor"] == total
        bar.receipts += 1
        bar.cash_minor += total

    def count_drawers(self) -> list[Line]:
        reports = []
        for bar in self.bars:
            report = bar.request(f"count {bar.cash_minor // 100}.{bar.cash_minor % 100:02}", "report")
            assert report["drawer"]["expected_minor"] == bar.cash_minor, bar.name
            assert (report["receipts"], report["last_receipt"]) == (bar.receipts, bar.receipts)
            tenders = Counter({kind: one["in_minor"] - one["back_minor"] for kind, one in report["tenders"].items()})
            assert (tenders["wristband"], tenders["card"]) == (bar.by_wristband_minor, bar.by_card_minor)
            reports.append(report)
        return reports

    def connect_stall(self) -> None:
        """Restart the stall with a link to the gateway."""
        stall = self.bars[-1]
        stall.program.quit()
        stall.options = (*stall.options, "--peer", f"{HOST}:{self.gate_port}")
        stall.start(*stall.options)

    def takings(self) -> list[dict[str, str]]:
        path = self.directory / "takings.csv"
        path.unlink(missing_ok=True)
        run_ok(SETTLEMENT, "takings", "--dir", self.books, "--csv", path)
        with path.open(encoding="utf-8-sig", newline="") as file:
            return list(csv.DictReader(file))

    def is_settled(self) -> bool:
        """Return True once the ledger has every sale."""
        books, taken = ledger_report(self.books), self.takings()
        others = sum(bar.cash_minor - 10_000 + bar.by_card_minor for bar in self.bars)
        booked = round(100 * sum(float(row["card"]) + float(row["cash"]) for row in taken))
        sold = sum(bar.by_wristband_minor for bar in self.bars)
        return (books["sales_minor"], booked + books["accounts"].get("top_up_cash", 0)) == (sold, others)

    def independent_audit(self) -> dict[str, Any]:
        """Compute the accounts from the gateway's entries with an independent implementation."""
        gate = self.directory / "gate"
        logs = [line.split()[0] for line in run_ok(LOG, "ls", "--dir", gate).splitlines()]
        entries = self.directory / "entries.hex"
        raw = [
            run_ok(LOG, "show", log, "--raw", "--dir", gate)
            for log in logs
            if len(log) == 32 and set(log) <= set("0123456789abcdef")
        ]
        entries.write_text("".join(raw), encoding="ascii")
        run_ok(VENUE, "root", "--venue", self.office, "--out", self.directory / "venue.pem")
        program = TREE / "experiments/016_reckoning/run.py"  # The released path must keep working.
        command = [sys.executable, program, self.directory / "venue.pem", entries]
        found = subprocess.run(command, check=True, capture_output=True, text=True)
        return json.loads(found.stdout)


def play(directory: Path, orders: int, seed: int) -> None:
    with ExitStack() as stack:
        evening = Evening(directory, stack, seed)
        evening.open_registers()
        bar_a, bar_b, stall = evening.bars
        faults = {
            orders // 5: lambda: evening.disconnect_terminal(bar_a),
            2 * orders // 5: evening.kill_gateway,
            3 * orders // 5: lambda: evening.crash_register(bar_b),
            4 * orders // 5: evening.connect_gateway,
        }
        for at in range(orders):
            evening.sell(evening.rng.choice(evening.bars))
            faults.get(at, lambda: None)()
        evening.printer_has_no_paper(stall)
        evening.count_drawers()
        evening.connect_stall()
        cards = sum(bar.by_card_minor for bar in evening.bars)
        evening.terminal.type("taken")
        assert sum(evening.terminal.until("taken")["amounts_minor"]) == cards
        sold = sum(bar.by_wristband_minor for bar in evening.bars)
        while not evening.is_settled():  # Wait before quitting, or the last sales would stay on the register.
            evening.gate.until("forwarded")
        for bar in evening.bars:
            bar.program.request("close", "closed")
            bar.program.quit()
        while ledger_report(evening.books)["open"]:
            evening.gate.until("forwarded")
        taken = evening.takings()
        books = ledger_report(evening.books)
        audit = evening.independent_audit()
    in_cash = sum(bar.cash_minor - 10_000 for bar in evening.bars) - books["accounts"]["top_up_cash"]
    assert round(100 * sum(float(row["card"]) for row in taken)) == cards
    assert round(100 * sum(float(row["cash"]) for row in taken)) == in_cash
    assert -books["accounts"]["card_liability"] == sum(evening.left.values())
    assert books["balanced"] and audit["accounts"] == {name: one for name, one in books["accounts"].items() if one}
    paid = sum(map(Counter, audit["paid_with"].values()), Counter[str]())
    assert (paid["wristbands"], paid["cash"], paid["cards"]) == (sold, in_cash, cards)


@pytest.mark.proves("S3.6", "S3.7", "S3.8", "S3.16")
@pytest.mark.full
def test_everything_agrees_at_the_end_of_an_evening(tmp_path: Path) -> None:
    play(tmp_path, orders=15, seed=1)


@pytest.mark.soak
def test_everything_agrees_after_two_hundred_orders(tmp_path: Path) -> None:
    play(tmp_path, orders=200, seed=2)


if __name__ == "__main__":
    play(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
