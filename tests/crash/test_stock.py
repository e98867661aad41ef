"""Responses to the online shop stay valid across power cuts."""

from contextlib import suppress
from pathlib import Path

import pytest

from gateway.settlement.accounting.rows import OrderRow
from gateway.settlement.accounting.stock import ShopOrderRequest
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.errors import StorageError
from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.disk import Disk, DiskVfs, Fate
from tests.crash.ledger_lives import open_ledger
from tests.support.factory import Venue
from tests.support.register.stock import Office, Register, offered
from tests.support.rules import publish_config

VENUE = Venue("Stock")
ORDERS = [ShopOrderRequest(f"web-{number}", "Bar A", "Beer", 2) for number in range(3)]


def work(ledger: SqliteLedger, answers: list[OrderRow]) -> None:
    """Run the idempotent workload from the start, appending the shop's responses to `answers`."""
    office, bar = Office(VENUE), Register(VENUE, "Bar A")
    publish_config(office.log, rules=RULES_LATEST)
    office.deliver({("Bar A", 1): 5})
    ledger.accept(offered([office.log]))
    answers.append(ledger.order(ORDERS[0]))
    bar.sell({1: 1})
    ledger.accept(offered(bar.logs))
    answers.append(ledger.order(ORDERS[1]))
    answers.append(ledger.order(ORDERS[2]))
    answers.append(ledger.give_back("web-0"))
    bar.sell({1: 2})
    ledger.accept(offered(bar.logs))


@pytest.mark.proves("S3.9")
@pytest.mark.full
def test_power_cut_preserves_shop_responses_and_counts_no_sale_twice(vfs: DiskVfs, tmp_path: Path) -> None:
    path, whole, told = tmp_path / "settlement.db", vfs.insert(Disk()), list[OrderRow]()
    ledger = open_ledger(vfs, path, VENUE)
    began = whole.operations
    work(ledger, told)
    expected, end = ledger.reports.stock(), whole.operations
    ledger.close()
    assert [(shelf.left, shelf.sold, shelf.ordered) for shelf in expected] == [(0, 3, 2)]
    heard = set()
    for cut in range(began + 1, end + 1):
        disk, answers = vfs.insert(Disk(seed=cut, cut_at=cut)), list[OrderRow]()
        with suppress(StorageError):
            ledger = open_ledger(vfs, path, VENUE)
            work(ledger, answers)
        disk.cut_power()
        with suppress(StorageError):
            ledger.close()
        heard.add(len(answers))
        vfs.insert(Disk(disk.after_power_cut(list(Fate)[cut % len(Fate)])))
        ledger = open_ledger(vfs, path, VENUE)
        again: list[OrderRow] = []
        work(ledger, again)
        assert answers == told[: len(answers)]
        assert again[1:] == told[1:], "the first one may have been given back already"
        assert ledger.reports.stock() == expected
        ledger.close()
    assert heard == set(range(len(told) + 1))
