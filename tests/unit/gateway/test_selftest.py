"""Preconditions and verdicts of `tapmesh selftest`, with a fake operator and ledger."""

import subprocess
from collections.abc import Callable, Sequence
from contextlib import closing
from copy import replace
from dataclasses import dataclass, field

import pytest

from gateway.selftest import preconditions
from gateway.selftest.prompts import OperatorAction, OperatorActionKind, OperatorPrompts
from gateway.selftest.scenarios import NoSales, SelftestResult, SelftestRunner, SelftestVerdict
from gateway.selftest.snapshot import ReceivedSale, RegisterSnapshot
from gateway.selftest.web_shop import ShopClient
from gateway.settlement.accounting.stock import ProductStock
from gateway.settlement.file_store import FileStore
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.kinds import Kind, Role
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.spreadsheets.stock import read_stock
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, Tender
from mesh.payments.formats.currency import currency_of
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.factory import Venue
from tests.support.register.stock import Office, Register, cash_sale, offered
from tests.support.rules import make_config

EUR = currency_of("EUR")
SHELF = ProductStock("Bar A", "Beer", 3, ())


@dataclass
class Script(OperatorPrompts):
    """A fake operator whose sales arrive unless the cable is out."""

    fault: Callable[[Script, OperatorAction], bool] = lambda script, action: False
    """Fault injection hook. Returns True if it handled the action."""
    arrived: list[ReceivedSale] = field(default_factory=list)
    queued: list[ReceivedSale] = field(default_factory=list)
    shelf: ProductStock = SHELF
    orders: tuple[tuple[str, int], ...] = ()
    closed: frozenset[bytes] = frozenset()
    log: bytes = b"first"
    is_out: bool = False

    def confirm(self, actions: Sequence[OperatorAction]) -> bool:
        for action in actions:
            if not self.fault(self, action):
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
            self.arrived += self.queued
            self.queued.clear()

    def sell(self, method: PaymentMethod) -> None:
        body = cash_sale("Bar A", len(self.arrived) + len(self.queued) + 1, {1: 1})
        self.queued.append(ReceivedSale(self.log, replace(body, tenders=(Tender(method, 650, b""),)), 0))

    def snapshot(self) -> RegisterSnapshot:
        line = tuple((item.sale.number, 1) for item in self.arrived) + self.orders
        return RegisterSnapshot(tuple(self.arrived), self.closed, (replace(self.shelf, line=line),))


class Shop(ShopClient):
    """A shop whose orders always succeed."""

    def __init__(self, script: Script) -> None:
        self.script = script

    def place_order(self, bar: str, product: str, number: int) -> tuple[str, bool]:
        self.script.orders = (("selftest-1", number),)
        return "selftest-1", True

    def cancel_order(self, order: str) -> None:
        self.script.orders = ()


def runner(script: Script) -> SelftestRunner:
    return SelftestRunner(script, script.snapshot, Shop(script), "Bar A", "Beer", set(PaymentMethod), 0.0, EUR)


def run_scenario(
    number: int, fault: Callable[[Script, OperatorAction], bool] = lambda script, action: False
) -> SelftestResult:
    return runner(Script(fault)).run(number)


def skip(kind: OperatorActionKind):
    return lambda script, action: action.kind is kind


def lose_sale(script: Script, action: OperatorAction) -> bool:
    """Lose the first offline sale on reconnection."""
    if action.kind is OperatorActionKind.CABLE_IN:
        script.queued.pop(0)
    return False


def duplicate_sale(script: Script, action: OperatorAction) -> bool:
    if action.kind is OperatorActionKind.CABLE_IN:
        script.queued.append(script.queued[0])
    return False


def shut_down_cleanly(script: Script, action: OperatorAction) -> bool:
    if action.kind is OperatorActionKind.POWER_CUT:
        script.closed = frozenset({script.log})
    return False


def lose_orders(script: Script, action: OperatorAction) -> bool:
    if action.kind is OperatorActionKind.CABLE_IN:
        script.orders = ()
    return False


@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_each_scenario_passes_on_a_working_register(number):
    assert run_scenario(number).outcome is SelftestVerdict.PASSED


@pytest.mark.parametrize("number", [1, 2, 3, 4])
def test_cable_that_was_not_pulled_proves_nothing(number):
    result = run_scenario(number, skip(OperatorActionKind.CABLE_OUT))
    assert (result.outcome, "another connection" in result.text) == (SelftestVerdict.NOT_DONE, True)


@pytest.mark.parametrize(
    ("number", "fault", "outcome", "message"),
    [
        (2, lose_sale, SelftestVerdict.FAILED, "receipt 1 has not arrived"),
        (4, lose_sale, SelftestVerdict.FAILED, "the bar is not paid for it"),
        (1, duplicate_sale, SelftestVerdict.FAILED, "receipt 1 is recorded 2 times: EUR 6.50 more than was sold"),
        (
            2,
            lambda _, action: action.method is PaymentMethod.CARD,
            SelftestVerdict.FAILED,
            "1 of the sales paid by card did not arrive",
        ),
        (3, lose_orders, SelftestVerdict.FAILED, "without being notified"),
        (3, skip(OperatorActionKind.SELL), SelftestVerdict.FAILED, "1 of the sales paid in cash did not arrive"),
        (4, skip(OperatorActionKind.POWER_CUT), SelftestVerdict.NOT_DONE, "did not restart"),
        (4, shut_down_cleanly, SelftestVerdict.NOT_DONE, "shut down cleanly"),
    ],
)
def test_failures_are_explained(number, fault, outcome, message):
    result = run_scenario(number, fault)
    assert (result.outcome, message in result.text) == (outcome, True), result.text


def test_no_test_begins_where_sales_do_not_arrive_with_the_cable_in():
    with pytest.raises(NoSales, match="the sales are safe"):
        runner(Script(skip(OperatorActionKind.SELL))).check_connection()


def test_wrongly_posted_wristband_payment_is_reported():
    seen = RegisterSnapshot(
        (ReceivedSale(b"", SaleBody(1, b"", cash_sale("A", 1, {1: 1}).order, ()), -650),), frozenset(), ()
    )
    assert list(seen.problems(0, EUR.format)) == [
        "receipt 1: the ledger differs by EUR 6.50 from the amount that the wristband paid"
    ]
    assert not list(seen.problems(1, EUR.format)), "earlier sales are ignored"


# -- Where it may run ----------------------------------------------------------------------------------------------


def test_device_of_a_real_event_is_refused_and_so_is_a_directory_without_a_ledger(tmp_path):
    real = Venue().device("Bar A", Role.READER).write_directory(tmp_path / "bar")
    with pytest.raises(preconditions.RealEvent, match=r"no test was started.*--test-event"):
        preconditions.find_ledger(real)
    with pytest.raises(preconditions.LedgerNotFound, match="on the settlement service's machine"):
        preconditions.find_ledger(tmp_path)


def test_missing_prerequisites_are_reported_with_commands(tmp_path):
    venue = Venue()
    office, bar, target = (
        Office(venue),
        Register(venue, "Bar 'À'"),
        preconditions.SelftestLedger(FileStore(tmp_path, venue.root)),
    )

    def receive(*logs: Office | Register) -> None:
        writers = [log for item in logs for log in (item.logs if isinstance(item, Register) else [item.log])]
        with closing(SqliteLedger(target.store.path, venue.root)) as ledger:
            ledger.accept(offered(writers))

    def missing() -> list[bytes]:
        """Run the suggested commands, and return the files that they would write."""
        with pytest.raises(preconditions.NotPrepared) as refused:
            preconditions.find_register(target, None)
        written = [command.rpartition(" > ")[0] for command in refused.value.commands if " > " in command]
        return [subprocess.run(["bash", "-c", item], check=True, capture_output=True).stdout for item in written]

    bar.sell({1: 1})
    receive(bar)
    prices, delivery = missing()
    products = {product.name: number for number, product in enumerate(read_prices(prices, EUR), 1)}
    assert read_stock(delivery, products, [bar.name]) == {(bar.name, products["Lemonade"]): 1}
    fields = make_config("Trial")
    office.log.append(Kind.VENUE_CHANGE, make_initial_change(office.log.log_id, fields))
    receive(office)
    (delivery,) = missing()
    assert read_stock(delivery, {"Beer": 1}, [bar.name]) == {(bar.name, 1): 1}
    office.deliver({(bar.name, 1): 5})
    receive(office)
    assert preconditions.find_register(target, "bar 'à'").product == "Fries", (
        "the one with the stock is for the third test"
    )
