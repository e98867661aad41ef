"""Deliveries: import, deduplication, and overselling in the ledger."""

from collections.abc import Iterator
from contextlib import closing
from copy import replace
from itertools import permutations
from pathlib import Path

import apsw
import pytest

from gateway.settlement.accounting.rebuild import STOCK_GENERATION
from gateway.settlement.accounting.stock import InvalidShopOrder, OrderIdReused, ShopOrderRequest, ShopOrderState
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.audit import audit
from gateway.settlement.reports.stock_report import stock_lines, stock_report, stock_rows, withdrawal_rows
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.codec import encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.office.lists import record_prices
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.spreadsheets.stock import BadStock, read_stock
from mesh.office.state import load_office
from mesh.office.stock import record_delivery, stranded_stock_warnings
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody
from mesh.payments.entries.stock import Delivery, decode_delivery
from mesh.payments.entries.table import validation_error
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from tests.support.devices.office import write_office
from tests.support.factory import LogWriter, Venue
from tests.support.register.stock import Office, Register, offered, sold_at_register
from tests.support.settlement.memory_rows import MemoryRows

VENUE = Venue()
PRODUCTS = {"Beer": 1, "Fries": 2}


# -- The list ------------------------------------------------------------------------------------------------------


def test_import_tolerates_titles_case_and_blank_cells() -> None:
    text = "Friday;;\nNumber;BAR;Product\n24;bar a;beer\n;Bar B;Beer\n\u22123;Bar C;Fries\n"
    assert read_stock(text.encode(), PRODUCTS, ["Bar A"]) == {("Bar A", 1): 24, ("Bar C", 2): -3}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("bar,product\nA,Beer\n", "missing column 'number'"),
        ("bar,product,number\nA,Bear,1\n", "line 2: 'Bear' is not on the price list (did you mean 'Beer'?)"),
        ("bar,product,number\nA,Beer,1.5\n", "line 2: '1.5' is not a whole number"),
        ("bar,product,number\nA,Beer,1000001\n", "is not a whole number up to 1000000"),
        ("bar,product,number\nA,Beer,1\nB,Beer,2\na,beer,2\n", "line 4: beer for A duplicates line 2"),
        ("bar,product,number\n,Beer,1\n", "line 2: a device's name must have 1 to 64 characters"),
        ("bar,product,number\nA,Beer,0\n", "the list has no quantities"),
    ],
)
def test_import_errors_give_line_numbers(text: str, message: str) -> None:
    with pytest.raises(BadStock, match="Nothing was recorded") as refused:
        read_stock(text.encode(), PRODUCTS, [])
    assert message in str(refused.value)


# -- The entry -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "body",
    [
        [2, 0, [["A", 1, 1]]],
        [1, -1, [["A", 1, 1]]],
        [1, 0, []],
        [1, 0, [["A", 1, 0]]],
        [1, 0, [["A", 0, 1]]],
        [1, 0, [["A ", 1, 1]]],
        [1, 0, [["A", 1, 1_000_001]]],
        [1, 0, [["A", 1, True]]],
        [1, 0, [["B", 1, 1], ["A", 1, 1]]],
        [1, 0, [["A", 1, 1], ["A", 1, 1]]],
    ],
)
def test_delivery_that_breaks_a_rule_is_invalid(body: list[object]) -> None:
    with pytest.raises(PeerError):
        decode_delivery(encode(body))  # type: ignore[arg-type]


def delivered(*logs: LogWriter) -> dict[tuple[str, int], int]:
    views = DeviceViews(VENUE.root)
    for log in logs:
        for log_id, count, blob in log.runs():
            views.fold(
                validate_batch(log_id, split_batch(count, blob)), parse_genesis(log.entries[0], VENUE.root), None
            )
    return views.stock.delivered()


def test_delivery_counts_once_whoever_recorded_it_and_only_from_managers() -> None:
    ann, bob = (Office(VENUE, name) for name in ("Ann", "Bob"))
    bar = LogWriter(VENUE.device("bar", Role.READER), Lane.CONTROL)
    ann.deliver({("Bar A", 1): 24})
    bob.deliver({("BAR A", 1): 24})
    bob.deliver({("Bar A", 1): 24}, again=1)
    bob.deliver({("Bar A", 1): -60, ("Bar B", 1): 5})
    bar.append(Kind.STOCK, Delivery({("Bar B", 1): 99}).encode())
    for order in permutations((ann.log, bob.log, bar)):
        assert delivered(*order) == {("bar a", 1): 0, ("bar b", 1): 5}
    entry, genesis = decode_entry(bar.entries[-1]), parse_genesis(bar.entries[0], VENUE.root)
    assert "only from a device enrolled as manager" in str(validation_error(entry, genesis, VENUE.root))


# -- The ledger ----------------------------------------------------------------------------------------------------


@pytest.fixture
def ledger(tmp_path: Path) -> Iterator[SqliteLedger]:
    with closing(SqliteLedger(tmp_path / "settlement.db", VENUE.root)) as ledger:
        yield ledger


def stocked(*ledgers: VenueLedger, beers: int) -> Register:
    """Record a delivery of beer in each ledger, and return the bar that received it."""
    office = Office(VENUE)
    office.deliver({("Bar A", 1): beers})
    for ledger in ledgers:
        ledger.accept(offered([office.log]))
    return Register(VENUE, "Bar A")


@pytest.mark.proves("S3.17")
def test_last_item_sold_at_the_bar_and_online_is_oversold(ledger: SqliteLedger) -> None:
    bar = stocked(ledger, beers=3)
    bar.sell({1: 2})
    ledger.accept(offered(bar.logs))
    assert ledger.order(ShopOrderRequest("web-7", "Bar A", "Beer", 1)).still == 0
    bar.sell({1: 1})
    ledger.accept(offered(bar.logs))
    (shelf,) = ledger.reports.stock()
    assert (shelf.left, shelf.oversold) == (0, [("web-7", 1)])
    assert next(stock_lines([shelf], [])) == "Oversold at Bar A: 1 x Beer (online order web-7)"
    assert stock_report([shelf], [])["stock"] == [
        {
            "bar": "Bar A",
            "product": "Beer",
            "delivered": 3,
            "sold": 3,
            "shop": 1,
            "left": 0,
            "oversold": 1,
            "oversold_by": [{"order": "web-7", "number": 1}],
        }
    ]
    assert [*stock_rows([shelf])][1] == ("Bar A", "Beer", 3, 3, 1, 0, 1, "order web-7 of the shop")
    assert [row[2:] for row in withdrawal_rows([shelf])][1:] == [(1, "", 2, 0), (2, "", 1, 0), ("", "web-7", 1, 1)]


def test_overselling_report_lists_the_last_receipts(ledger: SqliteLedger) -> None:
    bar = stocked(ledger, beers=1)
    for _ in range(8):
        bar.sell({1: 1})
    ledger.accept(offered(bar.logs))
    message = "Oversold at Bar A: 7 x Beer (2 earlier ones, receipt 4, receipt 5, receipt 6, receipt 7, receipt 8)"
    assert next(stock_lines(ledger.reports.stock(), [])) == message


def test_missing_earlier_receipts_are_reported_and_sort_first_on_arrival(ledger: SqliteLedger) -> None:
    bar = stocked(ledger, beers=1)
    bar.sell({1: 1})
    bar.restart()
    bar.sell({1: 1})
    ledger.accept(offered(bar.logs[1:]))
    assert ledger.reports.bars_behind() == ["Bar A"]
    assert "Bar A may have sold more" in next(stock_lines(ledger.reports.stock(), ["Bar A"]))
    assert [shelf.oversold for shelf in ledger.reports.stock()] == [[]]
    ledger.accept(offered(bar.logs[:1]))
    assert ledger.reports.bars_behind() == []
    assert [shelf.oversold for shelf in ledger.reports.stock()] == [[(2, 1)]]


def test_deposit_items_leave_the_stock_and_come_back(ledger: SqliteLedger) -> None:
    bar = stocked(ledger, beers=5)

    def sell(*lines: tuple[LineKind, int], about: bytes = b"") -> tuple[int, int]:
        number = len(bar.sales) + 1
        order = Order(
            b"", 0, 0, 0, tuple(OrderLine(kind, 1, quantity, 0, 0, 0, None, 0, None) for kind, quantity in lines)
        )
        bar.sales.append(SaleBody(number, bytes([number]) * 16, order, (), about))
        bar.logs[0].append(Kind.SALE, bar.sales[-1].encode())
        ledger.accept(offered(bar.logs))
        (shelf,), left = ledger.reports.stock(), 5 - sold_at_register(VENUE, bar.logs, ("bar a", 1))
        assert shelf.left - sum(shelf.lacked) == left, "the ledger and the register agree"
        return shelf.left, sum(shelf.lacked)

    assert sell((LineKind.CUP_OUT, 4), (LineKind.CUP_BACK, -1)) == (2, 0)
    assert sell((LineKind.CUP_OUT, 3)) == (0, 1)
    assert sell((LineKind.CUP_BACK, -8)) == (7, 0), "guests also bring cups from other bars"
    assert sell((LineKind.CUP_BACK, 2), about=bar.sales[-1].nonce) == (5, 0)
    assert ledger.order(ShopOrderRequest("web-1", "Bar A", "Beer", 4)).still == 1


async def test_removed_product_warns_and_regains_its_stock_with_its_name(tmp_path: Path) -> None:
    write_office(Venue(), tmp_path)

    async def publish(*names: str) -> Catalogue:
        text = "product,price\n" + "".join(f"{name},4\n" for name in names)
        return await record_prices(tmp_path, read_prices(text.encode(), Currency("EUR", 2)))

    await publish("Fries", "Wine", "Beer")
    await record_delivery(tmp_path, {("Bar A", 3): 10, ("Bar B", 3): 5, ("Bar A", 1): 7}, again=False)
    (warning,) = stranded_stock_warnings(await load_office(tmp_path), await publish("Fries"))
    assert "Beer is no longer on the price list, but has stock at Bar A, Bar B" in warning
    assert [product.number for product in (await publish("Beer 50 cl", "Beer")).products] == [4, 3]


def test_shop_orders_are_idempotent(ledger: SqliteLedger) -> None:
    stocked(ledger, beers=2)
    wanted = ShopOrderRequest("web-1", "Bar A", "Beer", 3)
    refused = ledger.order(wanted)
    assert (refused.state, refused.still) == (ShopOrderState.REFUSED, 2)
    for order in ("web-2", "web-3"):
        with pytest.raises(InvalidShopOrder):
            ledger.order(ShopOrderRequest(order, "Bar A", "Wine", 1))
        with pytest.raises(InvalidShopOrder):
            ledger.order(ShopOrderRequest(order, "Bar Z", "Beer", 1))
        assert ledger.order(ShopOrderRequest(order, "Bar A", "beer", 1)).state == ShopOrderState.TAKEN, (
            "its id was free"
        )
    with pytest.raises(OrderIdReused, match="exists, for 1 beer at Bar A"):
        ledger.order(ShopOrderRequest("web-2", "Bar A", "beer", 2))
    ledger.give_back("web-2")
    ledger.give_back("web-3")
    assert ledger.reports.stock()[0].left == 2
    office = Office(VENUE, "Bob")
    office.deliver({("Bar A", 1): 50})
    ledger.accept(offered([office.log]))
    assert ledger.order(wanted) == refused == ledger.give_back("web-1")
    assert ledger.order(ShopOrderRequest("web-2", "Bar A", "beer", 1)).state == ShopOrderState.GIVEN_BACK


def test_cancellation_may_arrive_before_its_order(ledger: SqliteLedger) -> None:
    stocked(ledger, beers=2)
    ledger.give_back("web-1")
    assert ledger.order(ShopOrderRequest("web-1", "Bar A", "Beer", 1)).state == ShopOrderState.GIVEN_BACK
    assert ledger.reports.stock()[0].left == 2


def test_shop_is_refused_with_a_reason_once_there_are_too_many_orders(
    ledger: SqliteLedger, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.settlement.accounting.stock.SHOP_ORDERS_MAX", 1)
    stocked(ledger, beers=9)
    first = ShopOrderRequest("web-1", "Bar A", "Beer", 1)
    ledger.order(first)
    with pytest.raises(InvalidShopOrder, match="reached its limit"):
        ledger.order(ShopOrderRequest("web-2", "Bar A", "Beer", 1))
    assert ledger.order(first).state == ShopOrderState.TAKEN


def test_duplicate_nonce_is_resolved_deterministically(
    ledger: SqliteLedger,
) -> None:
    bar = stocked(beers=9)
    sale = bar.sell({1: 2})
    bar.restart()
    bar.logs[1].append(Kind.SALE, replace(sale, number=7).encode())
    ledgers = [ledger, *(VenueLedger(MemoryRows(), VENUE.root) for _ in range(2))]
    stocked(*ledgers, beers=9)
    for one, logs in zip(ledgers, (bar.logs, bar.logs, bar.logs[::-1]), strict=True):
        for log in logs:
            one.accept(offered([log]))
        assert one.reports.stock()[0].line == ((1, 2),)


def test_invalid_sale_is_quarantined_and_uses_no_stock(ledger: SqliteLedger) -> None:
    bar = stocked(ledger, beers=9)
    sale = bar.sell({1: 2})
    bar.logs[0].append(Kind.SALE, replace(sale, nonce=bytes(16), tenders=()).encode())
    ledger.accept(offered(bar.logs))
    assert [one.reason for one in ledger.reports.set_aside(9)] == ["its lines come to 200 and its tenders to 0"]
    assert ledger.reports.stock()[0].left == 7


@pytest.mark.parametrize("version", [2, STOCK_GENERATION - 1])
def test_upgrade_rebuilds_the_stock(tmp_path: Path, version: int) -> None:
    path = tmp_path / "settlement.db"
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        bar = stocked(ledger, beers=3)
        bar.sell({1: 2})
        ledger.accept(offered(bar.logs))
        before = ledger.reports.stock()
    with closing(apsw.Connection(str(path))) as database:
        database.execute("DROP TABLE taken; DROP TABLE shop_order; UPDATE rules SET number = ?", (version,))
    with closing(SqliteLedger(path, VENUE.root, read_only=True)) as ledger:
        assert (ledger.needs_rebuild, ledger.is_up_to_date) == (True, version > 2)
        assert ledger.reports.stock() == before
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        assert not ledger.needs_rebuild
        assert ledger.reports.stock() == before
        assert before[0].left == 1


def test_audit_detects_altered_stock(tmp_path: Path) -> None:
    path = tmp_path / "settlement.db"
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        bar = stocked(ledger, beers=3)
        bar.sell({1: 2})
        ledger.accept(offered(bar.logs))
        ledger.order(ShopOrderRequest("web-1", "Bar A", "Beer", 1))
    assert audit(tmp_path, VENUE.root).differences == ()
    with closing(apsw.Connection(str(path))) as database:
        database.execute("UPDATE taken SET quantity = 1")
    assert audit(tmp_path, VENUE.root).differences == ("stock: the recorded sales do not match the entries",)
