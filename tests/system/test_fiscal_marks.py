"""A courier carries an offline French register's sales out, and its fiscal acknowledgements back."""

import json
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.opening import locate_ledger
from mesh.core.kinds import Kind, Lane
from mesh.demo.shifted_clock import set_clock_offset
from mesh.payments.entries.sale import decode_sale
from mesh.payments.formats.fiscal_mark import FiscalMark, FiscalState
from mesh.shell.identity.keys import load_identity
from tests.support.processes.commands import COURIER, GATEWAY, SETTLEMENT, STATUS, VENUE
from tests.support.processes.deployment import LOCAL_OPTIONS, create_office, enrol, peer_option, use_database
from tests.support.processes.nodes import until_in_sync
from tests.support.processes.programs import Line, Program, run_ok

DEVICES: Final = {"bar": ("reader", "till"), "gate": ("gateway",), "books": ("settlement",), "phone": ("courier",)}


class Field:
    """One bar, one gateway beside the settlement service, and a courier who walks between them."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.hours_on = directory / "hours"
        self.goes_on(0)
        office = create_office(directory / "event")
        run_ok(VENUE, "edit", "--fiscal", "fr", "--venue", office)
        for name, roles in DEVICES.items():
            enrol(office, name, *roles)

    def goes_on(self, hours: int) -> None:
        """Set the clock to the given number of hours after the start."""
        set_clock_offset(self.hours_on, hours)

    def program(self, command: str, name: str, *options: str) -> Program:
        return self.stack.enter_context(Program(command, "run", "--dir", self.directory / name, *options))

    def bar(self) -> Program:
        reader = ("reader", "run", "--dir", self.directory / "bar", "--device", "none", *LOCAL_OPTIONS)
        return self.stack.enter_context(Program("mesh.demo.shifted_clock:main", self.hours_on, *reader))

    def walks_to(self, other: Program, name: str) -> None:
        """Synchronise the courier with a device."""
        phone = self.program(COURIER, "phone", "--zone", "north", *LOCAL_OPTIONS, peer_option(other))
        until_in_sync(phone, name)
        phone.quit()

    def agent_sends_everything(self, settlement: Path) -> FiscalMark:
        """Acknowledge the ledger's last sale, as the agent would."""
        root = load_identity(settlement).root
        with locate_ledger(settlement, root).read() as ledger:
            sales = [
                (decode_sale(e.body).number, e, who) for who, e in ledger.reports.entries_of(Lane.MONEY, Kind.SALE)
            ]
        receipt, entry, author = max(sales, key=lambda sale: sale[0])
        log_id, at = entry.log_id, entry.time_ms
        mark = FiscalMark(author.serial, receipt, "fr-1", log_id, entry.seq, "record", "signed", FiscalState.LIVE, at)
        with closing(FiscalAckStore(settlement, root)) as acks:
            acks.put_all([mark])
        return mark


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.soak)])
def field(tmp_path: Path, stack: ExitStack, request: pytest.FixtureRequest) -> Field:
    made = Field(tmp_path, stack)
    if request.param == "postgresql":
        use_database(tmp_path / "books", stack.enter_context(request.getfixturevalue("shared_postgres").new_database()))
    return made


def sells(bar: Program) -> Line:
    bar.type("sale 6.50")
    return bar.request("cash", "paid")


@pytest.mark.proves("S4.3")
@pytest.mark.full
def test_register_stops_after_a_day_and_resumes_on_acknowledgement(field: Field) -> None:
    bar = field.bar()
    bar.until("ready")
    bar.request("float 100", "drawer")
    assert sells(bar)["receipt"] == 1
    assert status(field)["urgency"] == "none"
    field.goes_on(19)
    assert "Connect this register, or call a courier, by" in bar.until("fiscal")["text"]
    field.goes_on(23)
    bar.until("fiscal")
    assert "Connect this register, or call a courier, by" in bar.request("sale 6.50", "fiscal")["text"]
    field.goes_on(25)
    assert bar.request("cash", "paid")["receipt"] == 2, "an open order is finished"
    refused = bar.request("sale 6.50", "refused")["reason"]
    assert "takes no new orders" in refused and "tapmesh fiscal reset 'bar'" in refused
    bar.type("back 2")
    assert bar.request("cash", "paid")["amount_minor"] == -650, "what was sold can be taken back"

    books = field.program(SETTLEMENT, "books", "--listen", "127.0.0.1:0", "--json")
    upstream = ("--upstream", books.until("ready")["address"])
    gate = field.program(GATEWAY, "gate", *LOCAL_OPTIONS, "--zone", "north", *upstream)
    gate.until("ready")
    field.stack.callback(gate.kill)
    field.walks_to(bar, "bar")
    field.walks_to(gate, "gate")
    while gate.request("status", "status")["remaining"]:
        gate.until("forwarded")
    mark = field.agent_sends_everything(field.directory / "books")
    assert mark.receipt == 3
    gate.quit()
    gate = field.program(GATEWAY, "gate", *LOCAL_OPTIONS, "--zone", "north", *upstream)
    assert gate.until("fiscal_marks")["marks"] == 1
    field.walks_to(gate, "gate")
    field.walks_to(bar, "bar")
    while "You can sell as usual" not in bar.until("fiscal")["text"]:
        pass  # What it said while it was closed.
    assert sells(bar)["receipt"] == 4
    assert status(field)["sent_receipt"] == 3


def status(field: Field) -> dict[str, Any]:
    said = run_ok(STATUS, "--dir", field.directory / "bar", "--json")
    return json.loads(said)["fiscal"]
