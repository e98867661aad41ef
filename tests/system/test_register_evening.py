"""An evening at the registers, with the real programs: two bars, a stall without a network, three cashiers.

Orders for sixty products are typed as people type them, and paid with whatever guests have. Meanwhile the card terminal
loses the line, the printer has no paper, the network comes and goes, and a board dies. At the end drawers, receipts,
cards, wristbands and the ledger agree to the cent with what people had in their hands, and so does a stranger's
reckoning.
"""

from __future__ import annotations

import csv
import json
import random
import socket
import subprocess
import sys
import threading
from collections import Counter
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path
from typing import Any, Final

import pytest

from tests.programs import TREE, Line, Program, free_udp_port, run
from tests.system.wristbands import until_gone

HERE: Final = "127.0.0.1"
ALONE: Final = ("--no-mdns", "--listen", f"{HERE}:0", "--json")
VENUE: Final = "mesh.commands.venue:venue"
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


def done(command: str, *arguments: str | Path) -> str:
    finished = run(command, *arguments)
    assert finished.returncode == 0, finished.stderr
    return finished.stdout


@dataclass
class Register:
    """One register and whoever stands there: what they have in their hands is counted here, and asked of no program."""

    name: str
    directory: Path
    stack: ExitStack
    options: tuple[str, ...]
    nfc_port: int = field(default_factory=free_udp_port)
    cash_minor: int = 10_000
    receipts: int = 0
    by_wristband_minor: int = 0
    by_card_minor: int = 0

    def open(self) -> None:
        device = ("--device", f"udp:{HERE}:{self.nfc_port}")
        self.program = self.stack.enter_context(
            Program("reader.cli:reader", "run", "--dir", self.directory, *ALONE, *device, *self.options)
        )
        self.program.until("ready")

    def says(self, text: str, *events: str) -> Line:
        self.program.type(text)
        return self.program.until(*events)

    def hold(self, image: Path) -> Program:
        options = ("--port", str(self.nfc_port), "--image", image, "--json")
        band = self.stack.enter_context(Program("reader.cli_wristband:wristband", "run", *options))
        band.until("ready")
        return band

    def taken_away(self, band: Program) -> None:
        band.kill()
        until_gone(self.program)


class Printer:
    """One without paper: it says so to whoever asks, and prints nothing."""

    def __init__(self) -> None:
        self._listener = socket.create_server((HERE, 0))
        self.address = f"{HERE}:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        with suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                with connection, suppress(OSError):
                    while connection.recv(256):
                        connection.sendall(b"\x7e")

    def close(self) -> None:
        self._listener.close()


class Evening:
    """The venue, its registers, and a dice for what happens."""

    def __init__(self, directory: Path, stack: ExitStack, seed: int) -> None:
        self.directory, self.stack, self.chance = directory, stack, random.Random(seed)
        self.office, self.books = directory / "event", directory / "books"
        done(VENUE, "init", self.office, "--name", "Riverside", "--zone", "field", "--per-tap-cap", "300")
        done(VENUE, "limits", "--venue", self.office, "--ceiling", "9000", "--velocity", "9000/5m")
        self._publish("catalogue", "prices.csv", self._prices())
        self._publish("staff", "staff.csv", "name,pin\nAnna,4711\nBen,4712\nCleo,4713\n")
        self._enrol("Books", "settlement")
        service = ("gateway.settlement.cli:settlement", "run", "--dir", self.books, "--listen", f"{HERE}:0", "--json")
        self.settlement: int = stack.enter_context(Program(*service)).until("ready")["port"]
        self._enrol("Gate", "gateway")
        self.gate_port = 0
        self.terminal = stack.enter_context(
            Program("reader.simulated_terminal:simulated_terminal", "--port", "0", "--json")
        )
        cards = f"{HERE}:{self.terminal.until('listening')['port']}"
        self.printer = Printer()
        stack.callback(self.printer.close)
        self.network_comes()
        beside = ("--card-terminal", cards, "--printer", self.printer.address)
        linked = ("--peer", f"{HERE}:{self.gate_port}")
        self.bars = [
            Register(name, self._enrol(name, "reader", "till"), stack, (*beside, *peers))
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

    def _publish(self, what: str, name: str, text: str) -> None:
        path = self.directory / name
        path.write_text(text, encoding="utf-8")
        done(f"mesh.commands.{what}:{what}", "publish", path, "--venue", self.office, "--no-mdns")

    def _enrol(self, name: str, *roles: str) -> Path:
        device = self.directory / name.lower().replace(" ", "-")
        granted = [word for role in roles for word in ("--role", role)]
        done(VENUE, "enrol", name, *granted, "--venue", self.office, "--device", device)
        return device

    # -- What happens --------------------------------------------------------------------------------------------

    def network_comes(self) -> None:
        """The gateway, through which the bars hear of each other and the settlement service of them."""
        upstream = ("--upstream", f"https://{HERE}:{self.settlement}")
        listen = ("--no-mdns", "--listen", f"{HERE}:{self.gate_port}", "--json")
        self.gate = self.stack.enter_context(
            Program("gateway.cli:gateway", "run", "--dir", self.directory / "gate", *listen, *upstream)
        )
        self.gate_port = self.gate.until("ready")["port"]

    def network_goes(self) -> None:
        self.gate.kill()

    def doors_open(self) -> None:
        for bar, pin in zip(self.bars, ("4711", "4712", "4713"), strict=True):
            bar.open()
            bar.says(f"sign in {pin}", "signed_in")
            bar.says("Float 100,00", "drawer")

    def order(self, bar: Register) -> tuple[str, int]:
        """Something to type, and what it comes to by the price list."""
        chosen = self.chance.sample(NAMES, self.chance.randint(1, 3))
        said, total, cups = [], 0, 0
        for name in chosen:
            quantity = self.chance.randint(1, 3)
            typed = self.chance.choice((name, name.upper(), name.lower()))
            said.append(f"{quantity} {typed}" if quantity > 1 or self.chance.random() < 0.5 else typed)
            total += quantity * PRICES[name.casefold()]
            cups += 0 if name.endswith(FOOD) else quantity
        back = self.chance.choice((0, 0, 1, 2))
        if back:
            said.append(f"{back} cup back")
        return f"{self.chance.choice(('order', 'Order', 'ORDER'))} {', '.join(said)}", total + CUP * (cups - back)

    def somebody_buys(self, bar: Register) -> None:
        text, total = self.order(bar)
        assert bar.says(text, "amber", "refused").get("amount_minor") == abs(total), text
        bar.receipts += 1
        ways = (
            (self.by_cash, self.by_card, self.in_two_ways)
            if bar.name == "Stall"
            else (
                self.by_wristband,
                self.by_wristband,
                self.by_cash,
                self.by_card,
                self.in_two_ways,
            )
        )
        self.chance.choice(ways)(bar, total)

    def by_cash(self, bar: Register, total: int) -> None:
        handed = -(-total // 500) * 500
        paid = bar.says(f"cash {handed // 100}", "paid")
        assert (paid["amount_minor"], paid["change_minor"]) == (total, handed - total)
        bar.cash_minor += total

    def by_card(self, bar: Register, total: int) -> None:
        assert bar.says("card", "paid")["amount_minor"] == total
        bar.by_card_minor += total

    def by_wristband(self, bar: Register, total: int) -> None:
        guest = self.chance.choice(self.guests)
        if self.left[guest] < total:
            bar.says("cancel", "amber")
            band = bar.hold(guest)
            assert bar.says("top up 250", "green")["balance_minor"] == self.left[guest] + 25_000
            bar.taken_away(band)
            self.left[guest] += 25_000
            bar.cash_minor += 25_000
            text, total = self.order(bar)
            bar.says(text, "amber")
        band = bar.hold(guest)
        green = bar.program.until("green")
        bar.taken_away(band)
        self.left[guest] -= total
        bar.by_wristband_minor += total
        assert (green["amount_minor"], green["balance_minor"]) == (total, self.left[guest])

    def in_two_ways(self, bar: Register, total: int) -> None:
        """A part in cash, the rest by card."""
        assert bar.says("cash 1", "amber")["notice"] == "still_to_pay"
        bar.cash_minor += 100
        assert bar.says("card", "paid")["amount_minor"] == total
        bar.by_card_minor += total - 100

    def terminal_loses_the_line(self, bar: Register) -> None:
        """It takes the money and says nothing; staff reads it there."""
        self.terminal.type("drops")
        self.terminal.until("does")
        text, total = self.order(bar)
        bar.says(text, "amber")
        bar.program.type("card")
        while bar.program.until("amber")["notice"] != "ask_terminal":
            pass
        self.terminal.type("pays")
        self.terminal.until("does")
        assert bar.says("charged", "paid")["amount_minor"] == total
        bar.receipts += 1
        bar.by_card_minor += total

    def printer_has_no_paper(self, bar: Register) -> None:
        bar.program.type("print")
        while "no paper" not in bar.program.until("refused")["reason"]:
            pass

    def board_dies(self, bar: Register) -> None:
        """In the middle of an order of which a part is paid."""
        text, total = self.order(bar)
        bar.says(text, "amber")
        assert bar.says("cash 1", "amber")["notice"] == "still_to_pay"
        bar.program.kill()
        bar.open()
        assert bar.says("cash", "paid")["amount_minor"] == total
        bar.receipts += 1
        bar.cash_minor += total

    def drawers_are_counted(self) -> list[Line]:
        reports = []
        for bar in self.bars:
            report = bar.says(f"count {bar.cash_minor // 100}.{bar.cash_minor % 100:02}", "report")
            assert report["drawer"]["expected_minor"] == bar.cash_minor, bar.name
            assert (report["receipts"], report["last_receipt"]) == (bar.receipts, bar.receipts)
            tenders = Counter({kind: one["in_minor"] - one["back_minor"] for kind, one in report["tenders"].items()})
            assert (tenders["wristband"], tenders["card"]) == (bar.by_wristband_minor, bar.by_card_minor)
            reports.append(report)
        return reports

    def stall_meets_the_others(self) -> None:
        """Its board is carried to the gate."""
        stall = self.bars[-1]
        stall.program.type("quit")
        assert stall.program.wait() == 0
        stall.options = (*stall.options, "--peer", f"{HERE}:{self.gate_port}")
        stall.open()

    def ledger(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(
            done("gateway.settlement.cli:settlement", "show", "--dir", self.books, "--json")
        )
        return found

    def takings(self) -> list[dict[str, str]]:
        path = self.directory / "takings.csv"
        path.unlink(missing_ok=True)
        done("gateway.settlement.cli:settlement", "takings", "--dir", self.books, "--csv", path)
        with path.open(encoding="utf-8-sig", newline="") as file:
            return list(csv.DictReader(file))

    def is_settled(self) -> bool:
        """Whether every sale of every register is in the ledger."""
        books, taken = self.ledger(), self.takings()
        others = sum(bar.cash_minor - 10_000 + bar.by_card_minor for bar in self.bars)
        booked = round(100 * sum(float(row["card"]) + float(row["cash"]) for row in taken))
        sold = sum(bar.by_wristband_minor for bar in self.bars)
        return (books["sales_minor"], booked + books["accounts"].get("top_up_cash", 0)) == (sold, others)

    def strangers_books(self) -> dict[str, Any]:
        """What a program says that has none of our code, from the entries that the gateway holds."""
        gate = self.directory / "gate"
        logs = [line.split()[0] for line in done("mesh.commands.log:log", "ls", "--dir", gate).splitlines()]
        entries = self.directory / "entries.hex"
        raw = [
            done("mesh.commands.log:log", "show", log, "--raw", "--dir", gate)
            for log in logs
            if len(log) == 32 and set(log) <= set("0123456789abcdef")
        ]
        entries.write_text("".join(raw), encoding="ascii")
        done(VENUE, "root", "--venue", self.office, "--out", self.directory / "venue.pem")
        program = TREE / "experiments/016_reckoning/run.py"
        command = [sys.executable, program, self.directory / "venue.pem", entries]
        found = subprocess.run(command, check=True, capture_output=True, text=True)
        books: dict[str, Any] = json.loads(found.stdout)
        return books


def play(directory: Path, orders: int, seed: int) -> None:
    with ExitStack() as stack:
        evening = Evening(directory, stack, seed)
        evening.doors_open()
        bar_a, bar_b, stall = evening.bars
        happens = {
            orders // 5: lambda: evening.terminal_loses_the_line(bar_a),
            2 * orders // 5: evening.network_goes,
            3 * orders // 5: lambda: evening.board_dies(bar_b),
            4 * orders // 5: evening.network_comes,
        }
        for at in range(orders):
            evening.somebody_buys(evening.chance.choice(evening.bars))
            happens.get(at, lambda: None)()
        evening.printer_has_no_paper(stall)
        evening.drawers_are_counted()
        evening.stall_meets_the_others()
        cards = sum(bar.by_card_minor for bar in evening.bars)
        evening.terminal.type("taken")
        assert sum(evening.terminal.until("taken")["amounts_minor"]) == cards
        sold = sum(bar.by_wristband_minor for bar in evening.bars)
        while not evening.is_settled():  # A register that ends without a link takes its last sales along.
            evening.gate.until("forwarded")
        for bar in evening.bars:
            bar.program.type("quit")
            assert bar.program.wait() == 0
        while evening.ledger()["open"]:
            evening.gate.until("forwarded")
        taken = evening.takings()
        books = evening.ledger()
        strangers = evening.strangers_books()
    in_cash = sum(bar.cash_minor - 10_000 for bar in evening.bars) - books["accounts"]["top_up_cash"]
    assert round(100 * sum(float(row["card"]) for row in taken)) == cards
    assert round(100 * sum(float(row["cash"]) for row in taken)) == in_cash
    assert -books["accounts"]["card_liability"] == sum(evening.left.values())
    assert books["balanced"] and strangers["accounts"] == {name: one for name, one in books["accounts"].items() if one}
    paid = sum(map(Counter, strangers["paid_with"].values()), Counter[str]())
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
