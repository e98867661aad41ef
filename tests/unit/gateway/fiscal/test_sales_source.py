"""Incremental reading of sales and price lists from a real ledger."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest

from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import Tender, open_amount_line
from tests.factory import LogWriter, Venue
from tests.unit.gateway.fiscal.test_records import BEERS, PRICES, sold

BAR: Final = "Bar A"


class Ledger:
    """A settlement ledger with a sales source that reads it."""

    def __init__(self, directory: Path) -> None:
        self.venue, self.directory, self.now_ms = Venue(), directory, 1_000
        self.sold = LedgerSalesSource(directory, self.venue.root, lambda: self.now_ms)

    def arrives(self, *logs: LogWriter) -> set[str]:
        with closing(SqliteLedger(self.directory / DATABASE_FILE, self.venue.root)) as ledger:
            for log in logs:
                ledger.accept([OfferedBatch(*one) for one in log.runs()])
        return self.sold.refresh()

    def numbers(self, sent: dict[bytes, ProcessedSale] | None = None) -> list[int]:
        return [one.body.number for one in self.sold.waiting(BAR, sent or {}).sales]


def sells(log: LogWriter, *numbers: int) -> None:
    for number in numbers:
        log.append(Kind.SALE, replace(sold(*BEERS), number=number, nonce=number.to_bytes(16, "big")).encode())


@pytest.fixture
def ledger(tmp_path: Path) -> Ledger:
    return Ledger(tmp_path)


def test_sales_are_read_as_they_arrive(ledger: Ledger) -> None:
    assert ledger.sold.refresh() == set(), "there is no ledger yet"
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    sells(log, 1, 2)
    assert ledger.arrives(log) == {BAR}
    assert ledger.sold.refresh() == set()
    first, second = ledger.sold.waiting(BAR, {}).sales
    sent = {
        one.body.nonce: ProcessedSale(
            one.body.nonce, one.serial, log.log_id, one.entry.seq, one.body.number, "s", "r", 0
        )
        for one in (first, second)
    }
    assert ledger.sold.sale(sent[second.body.nonce]) == second.body
    assert ledger.numbers(sent) == [] and not ledger.sold.has_new_entries(BAR)
    sells(log, 3)
    ledger.arrives(log)
    assert ledger.sold.has_new_entries(BAR) and ledger.numbers(sent) == [3]


def test_fork_hides_no_sale_of_its_other_branch(ledger: Ledger) -> None:
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    sells(log, 1)
    other = log.fork()
    sells(log, 2)
    ledger.arrives(log)
    (first, second) = ledger.sold.waiting(BAR, {}).sales
    sent = {
        one.body.nonce: ProcessedSale(
            one.body.nonce, one.serial, log.log_id, one.entry.seq, one.body.number, "s", "r", 0
        )
        for one in (first, second)
    }
    ledger.numbers(sent)
    other.time_ms += 5
    sells(other, 3)
    ledger.arrives(other)
    assert ledger.numbers(sent) == [3]


def test_register_that_was_enrolled_anew_counts_from_one_again(ledger: Ledger) -> None:
    old, new = (LogWriter(ledger.venue.device(BAR, Role.READER)) for _ in range(2))
    sells(old, 1, 2)
    new.append(Kind.SALE, replace(sold(*BEERS), number=1, nonce=b"n" * 16).encode())
    ledger.arrives(old, new)
    assert ledger.numbers() == [1, 2, 1]


def test_typed_amount_uses_the_effective_price_list_with_an_open_product(ledger: Ledger) -> None:
    office = LogWriter(ledger.venue.device("office", Role.MANAGER), Lane.CONTROL)
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    typed = replace(
        sold(*BEERS), number=1, order=replace(sold(*BEERS).order, catalogue=b"", lines=(open_amount_line(500),))
    )
    log.append(Kind.SALE, replace(typed, tenders=(Tender(PaymentMethod.CASH, 500, b""),)).encode())
    ledger.arrives(log)
    (sale,) = ledger.sold.waiting(BAR, {}).sales
    assert ledger.sold.prices(sale) is None
    without = replace(PRICES, products=tuple(one for one in PRICES.products if one.name != "Bar"), digest=b"")
    office.append(Kind.CATALOGUE, without.encode())
    office.append(Kind.CATALOGUE, PRICES.encode())
    ledger.arrives(office)
    found = ledger.sold.prices(sale)
    assert found is not None and found.digest == PRICES.digest
