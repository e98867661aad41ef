"""A courier carries an offline French register's sales out, and its fiscal acknowledgements back."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.fiscal_mark import FiscalMark, FiscalState
from mesh.core.kinds import Kind, Lane
from mesh.demo.shifted_clock import set_clock_offset
from mesh.entries.sale import decode_sale
from mesh.shell.identity.keys import load_identity
from tests.programs import Line, Program, run
from tests.system.processes import COURIER, until_in_step

VENUE: Final = "mesh.commands.venue:venue"
ALONE: Final = ("--no-mdns", "--listen", "127.0.0.1:0", "--json")
DEVICES: Final = {"bar": ("reader", "till"), "gate": ("gateway",), "books": ("settlement",), "phone": ("courier",)}


class Field:
    """One bar, one gateway beside the settlement service, and a courier who walks between them."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.hours_on = directory / "hours"
        self.goes_on(0)
        office = directory / "event"
        _done(VENUE, "init", office, "--name", "Champs", "--zone", "north", "--per-tap-cap", "50")
        _done(VENUE, "edit", "--fiscal", "fr", "--venue", office)
        for name, roles in DEVICES.items():
            granted = [word for role in roles for word in ("--role", role)]
            _done(VENUE, "enrol", name, *granted, "--venue", office, "--device", directory / name)

    def goes_on(self, hours: int) -> None:
        """Set the clock to the given number of hours after the start."""
        set_clock_offset(self.hours_on, hours)

    def program(self, command: str, name: str, *options: str) -> Program:
        return self.stack.enter_context(Program(command, "run", "--dir", self.directory / name, *options))

    def bar(self) -> Program:
        reader = ("reader", "run", "--dir", self.directory / "bar", "--device", "none", *ALONE)
        return self.stack.enter_context(Program("mesh.demo.shifted_clock:main", self.hours_on, *reader))

    def walks_to(self, other: Program, name: str) -> None:
        """Synchronise the courier with a device."""
        peer = f"127.0.0.1:{next(line for line in other.seen if line['event'] == 'ready')['port']}"
        phone = self.program(COURIER, "phone", "--zone", "north", *ALONE, "--peer", peer)
        until_in_step(phone, name)
        phone.type("quit")
        assert phone.wait() == 0

    def agent_sends_everything(self, settlement: Path) -> FiscalMark:
        """Acknowledge the ledger's last sale, as the agent would."""
        root = load_identity(settlement).root
        with closing(SqliteLedger(settlement / DATABASE_FILE, root, read_only=True)) as ledger:
            sales = [(decode_sale(e.body).number, e, who) for who, e in ledger.entries_of(Lane.MONEY, Kind.SALE)]
        receipt, entry, author = max(sales, key=lambda sale: sale[0])
        log_id, at = entry.log_id, entry.time_ms
        mark = FiscalMark(author.serial, receipt, "fr-1", log_id, entry.seq, "record", "signed", FiscalState.LIVE, at)
        FiscalAckStore(settlement, root).put(mark)
        return mark


@pytest.fixture
def field(tmp_path: Path) -> Iterator[Field]:
    with ExitStack() as stack:
        yield Field(tmp_path, stack)


def _done(command: str, *arguments: str | Path) -> str:
    done = run(command, *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def says(bar: Program, typed: str, *events: str) -> Line:
    bar.type(typed)
    return bar.until(*events)


def sells(bar: Program) -> Line:
    bar.type("sale 6.50")
    return says(bar, "cash", "paid")


@pytest.mark.proves("S4.3")
@pytest.mark.full
def test_register_stops_after_a_day_and_resumes_on_acknowledgement(field: Field) -> None:
    bar = field.bar()
    bar.until("ready")
    says(bar, "float 100", "drawer")
    assert sells(bar)["receipt"] == 1
    assert status(field)["urgency"] == "none"
    field.goes_on(19)
    assert "Bring a network or a courier here by" in bar.until("fiscal")["text"]
    field.goes_on(23)
    bar.until("fiscal")
    assert "Bring a network or a courier here by" in says(bar, "sale 6.50", "fiscal")["text"]
    field.goes_on(25)
    assert says(bar, "cash", "paid")["receipt"] == 2, "an open order is finished"
    refused = says(bar, "sale 6.50", "refused")["reason"]
    assert "takes no new order" in refused and "tapmesh fiscal reset 'bar'" in refused
    bar.type("back 2")
    assert says(bar, "cash", "paid")["amount_minor"] == -650, "what was sold can be taken back"

    books = field.program("gateway.settlement.cli:settlement", "books", "--listen", "127.0.0.1:0", "--json")
    upstream = ("--upstream", books.until("ready")["address"])
    gate = field.program("gateway.cli:gateway", "gate", *ALONE, "--zone", "north", *upstream)
    gate.until("ready")
    field.stack.callback(gate.kill)
    field.walks_to(bar, "bar")
    field.walks_to(gate, "gate")
    while says(gate, "status", "status")["remaining"]:
        gate.until("forwarded")
    mark = field.agent_sends_everything(field.directory / "books")
    assert mark.receipt == 3
    gate.type("quit")
    assert gate.wait() == 0
    gate = field.program("gateway.cli:gateway", "gate", *ALONE, "--zone", "north", *upstream)
    assert gate.until("fiscal_marks")["marks"] == 1
    field.walks_to(gate, "gate")
    field.walks_to(bar, "bar")
    while "it takes orders as usual" not in bar.until("fiscal")["text"]:
        pass  # What it said while it was closed.
    assert sells(bar)["receipt"] == 4
    assert status(field)["sent_receipt"] == 3


def status(field: Field) -> dict[str, Any]:
    said = _done("mesh.commands.status:status", "--dir", field.directory / "bar", "--json")
    found: dict[str, Any] = json.loads(said)["fiscal"]
    return found
