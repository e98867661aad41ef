"""Preconditions and verdicts of `tapmesh selftest`, with a fake operator and ledger."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from gateway.selftest.preconditions import (
    LedgerNotFound,
    NotPrepared,
    RealEvent,
    SelftestLedger,
    find_ledger,
    find_register,
)
from gateway.selftest.prompts import OperatorAction, OperatorActionKind, OperatorPrompts
from gateway.selftest.scenarios import NoSales, SelftestResult, SelftestRunner, SelftestVerdict
from gateway.selftest.snapshot import ReceivedSale, RegisterSnapshot
from gateway.selftest.web_shop import ShopClient
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.stock import ProductStock
from mesh.core.currency import currency_of
from mesh.core.kinds import Kind, Role
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import SaleBody, Tender
from mesh.spreadsheets.prices import read_prices
from mesh.spreadsheets.stock import read_stock
from mesh.views.config.automerge_document import ConfigFields, make_initial_change
from tests.factory import Venue
from tests.stocked import Office, Register, cash_sale, offered

EUR = currency_of("EUR")
SHELF = ProductStock("Bar A", "Beer", 3, ())


@dataclass
class Script(OperatorPrompts):
    """A fake operator whose sales arrive unless the cable is out."""

    also: Callable[[Script, OperatorAction], bool] = lambda script, action: False
    """Fault injection hook. Returns True if it handled the action."""
    here: list[ReceivedSale] = field(default_factory=list)
    there: list[ReceivedSale] = field(default_factory=list)
    shelf: ProductStock = SHELF
    orders: tuple[tuple[str, int], ...] = ()
    closed: frozenset[bytes] = frozenset()
    log: bytes = b"first"
    is_out: bool = False

    def confirm(self, actions: Sequence[OperatorAction]) -> bool:
        for action in actions:
            if not self.also(self, action):
                self.carry_out(action)
        return True

    def instruct(self, actions: Sequence[OperatorAction]) -> None:
        self.confirm(actions)

    def wait_for_skip(self, seconds: float) -> bool:
        return True

    def inform(self, event: str, text: str) -> None:
        pass

    def carry_out(self, action: OperatorAction) -> None:
        match action.kind:
            case OperatorActionKind.PAY | OperatorActionKind.SELL:
                self.sell(action.method)
            case OperatorActionKind.CABLE_OUT | OperatorActionKind.CABLE_IN:
                self.is_out = action.kind is OperatorActionKind.CABLE_OUT
            case OperatorActionKind.POWER_CUT:
                self.log = b"second"
            case _:
                pass
        if not self.is_out:
            self.here += self.there
            self.there.clear()

    def sell(self, way: PaymentMethod) -> None:
        body = cash_sale("Bar A", len(self.here) + len(self.there) + 1, {1: 1})
        self.there.append(ReceivedSale(self.log, replace(body, tenders=(Tender(way, 650, b""),)), 0))

    def look(self) -> RegisterSnapshot:
        line = tuple((one.sale.number, 1) for one in self.here) + self.orders
        return RegisterSnapshot(tuple(self.here), self.closed, (replace(self.shelf, line=line),))


class Shop(ShopClient):
    """A shop whose orders always succeed."""

    def __init__(self, script: Script) -> None:
        self.script = script

    def place_order(self, bar: str, product: str, number: int) -> tuple[str, bool]:
        self.script.orders = (("selftest-1", number),)
        return "selftest-1", True

    def cancel_order(self, order: str) -> None:
        self.script.orders = ()


def course(script: Script) -> SelftestRunner:
    return SelftestRunner(script, script.look, Shop(script), "Bar A", "Beer", set(PaymentMethod), 0.0, EUR)


def played(
    number: int, also: Callable[[Script, OperatorAction], bool] = lambda script, action: False
) -> SelftestResult:
    return course(Script(also)).run(number)


def lost(script: Script, action: OperatorAction) -> bool:
    """Lose the first offline sale on reconnection."""
    if action.kind is OperatorActionKind.CABLE_IN:
        script.there.pop(0)
    return False


def twice(script: Script, action: OperatorAction) -> bool:
    if action.kind is OperatorActionKind.CABLE_IN:
        script.there.append(script.there[0])
    return False


def closed_in_order(script: Script, action: OperatorAction) -> bool:
    if action.kind is OperatorActionKind.POWER_CUT:
        script.closed = frozenset({script.log})
    return False


def unnamed(script: Script, action: OperatorAction) -> bool:
    """The stock forgets who ordered."""
    if action.kind is OperatorActionKind.CABLE_IN:
        script.orders = ()
    return False


@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_each_scenario_passes_on_a_working_register(number: int) -> None:
    assert played(number).outcome is SelftestVerdict.PASSED


@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_cable_that_was_not_pulled_proves_nothing(number: int) -> None:
    result = played(number, lambda _, action: action.kind is OperatorActionKind.CABLE_OUT)
    assert (result.outcome, "another connection" in result.text) == (SelftestVerdict.NOT_DONE, True)


@pytest.mark.parametrize(
    ("number", "also", "outcome", "said"),
    [
        (2, lost, SelftestVerdict.FAILED, "receipt 1 has not arrived"),
        (4, lost, SelftestVerdict.FAILED, "the bar is not paid for it"),
        (1, twice, SelftestVerdict.FAILED, "receipt 1 is recorded 2 times: EUR 6.50 more than was sold"),
        (
            2,
            lambda _, action: action.method is PaymentMethod.CARD,
            SelftestVerdict.FAILED,
            "1 paid by card did not arrive",
        ),
        (3, unnamed, SelftestVerdict.FAILED, "without being notified"),
        (
            3,
            lambda _, action: action.kind is OperatorActionKind.SELL,
            SelftestVerdict.FAILED,
            "1 paid in cash did not arrive",
        ),
        (4, lambda _, action: action.kind is OperatorActionKind.POWER_CUT, SelftestVerdict.NOT_DONE, "did not restart"),
        (4, closed_in_order, SelftestVerdict.NOT_DONE, "shut down cleanly"),
    ],
)
def test_failures_are_explained(
    number: int, also: Callable[[Script, OperatorAction], bool], outcome: SelftestVerdict, said: str
) -> None:
    result = played(number, also)
    assert (result.outcome, said in result.text) == (outcome, True), result.text


def test_no_test_begins_where_sales_do_not_arrive_with_the_cable_in() -> None:
    with pytest.raises(NoSales, match="the sales are safe"):
        course(Script(lambda _, action: action.kind is OperatorActionKind.SELL)).check_connection()


def test_wrongly_posted_wristband_payment_is_reported() -> None:
    seen = RegisterSnapshot(
        (ReceivedSale(b"", SaleBody(1, b"", cash_sale("A", 1, {1: 1}).order, ()), -650),), frozenset(), ()
    )
    assert list(seen.problems(0, EUR.format)) == [
        "receipt 1: the ledger differs by EUR 6.50 from the amount that the wristband paid"
    ]
    assert not list(seen.problems(1, EUR.format)), "what was before the tests is not theirs"


# -- Where it may run ----------------------------------------------------------------------------------------------


def test_device_of_a_real_event_is_refused_and_so_is_a_directory_without_a_ledger(tmp_path: Path) -> None:
    real = Venue().device("Bar A", Role.READER).write_directory(tmp_path / "bar")
    with pytest.raises(RealEvent, match=r"no test was started.*--test-event"):
        find_ledger(real)
    with pytest.raises(LedgerNotFound, match="on the settlement service's machine"):
        find_ledger(tmp_path)


def test_missing_prerequisites_are_reported_with_commands(tmp_path: Path) -> None:
    venue = Venue()
    office, bar, books = Office(venue), Register(venue, "Bar 'À'"), SelftestLedger(tmp_path / "books.db", venue.root)

    def arrives(*logs: Office | Register) -> None:
        held = [log for one in logs for log in (one.logs if isinstance(one, Register) else [one.log])]
        with closing(SqliteLedger(books.path, venue.root)) as ledger:
            ledger.accept(offered(held))

    def missing() -> list[bytes]:
        """What the commands write."""
        with pytest.raises(NotPrepared) as refused:
            find_register(books, None)
        written = [command.rpartition(" > ")[0] for command in refused.value.commands if " > " in command]
        return [subprocess.run(["bash", "-c", one], check=True, capture_output=True).stdout for one in written]

    bar.sell({1: 1})
    arrives(bar)
    prices, delivery = missing()
    products = {product.name: number for number, product in enumerate(read_prices(prices, EUR), 1)}
    assert read_stock(delivery, products, [bar.name]) == {(bar.name, products["Lemonade"]): 1}
    fields = ConfigFields("Trial", "EUR", 2, ("north",), 5000, bytes(4), bytes(16))
    office.log.append(Kind.VENUE_CHANGE, make_initial_change(office.log.log_id, fields))
    arrives(office)
    (delivery,) = missing()
    assert read_stock(delivery, {"Beer": 1}, [bar.name]) == {(bar.name, 1): 1}
    office.deliver({(bar.name, 1): 5})
    arrives(office)
    assert find_register(books, "bar 'à'").product == "Fries", "the one with the stock is for the third test"
