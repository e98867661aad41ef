"""Incremental reading of sales and price lists from a real ledger."""

from contextlib import closing
from copy import replace
from pathlib import Path
from typing import Final

import pytest

from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Tender, open_amount_line
from tests.support.devices.replicas import flip_bit
from tests.support.factory import LogWriter, Venue
from tests.support.fiscal.sales import BEERS, PRICES, sold
from tests.support.histories import tickets

BAR: Final = "Bar A"


class Ledger:
    """A settlement ledger with a sales source that reads it."""

    def __init__(self, directory: Path) -> None:
        self.venue, self.directory, self.now_ms = Venue(), directory, 1_000
        self.source = LedgerSalesSource(directory, self.venue.root, lambda: self.now_ms)

    def receive(self, *logs: LogWriter) -> set[str]:
        with closing(SqliteLedger(self.directory / DATABASE_FILE, self.venue.root)) as ledger:
            for log in logs:
                ledger.accept([OfferedBatch(*item) for item in log.runs()])
        return self.source.refresh()

    def numbers(self, sent: dict[bytes, ProcessedSale] | None = None) -> list[int]:
        return [item.body.number for item in self.source.waiting(BAR, sent or {}).sales]


def sell(log: LogWriter, *numbers: int) -> None:
    for number in numbers:
        log.append(Kind.SALE, replace(sold(*BEERS), number=number, nonce=number.to_bytes(16, "big")).encode())


def processed(*sales) -> dict[bytes, ProcessedSale]:
    return {
        s.body.nonce: ProcessedSale(s.body.nonce, s.serial, s.entry.log_id, s.entry.seq, s.body.number, "s", "r", 0)
        for s in sales
    }


@pytest.fixture
def ledger(tmp_path: Path) -> Ledger:
    return Ledger(tmp_path)


def test_sales_are_read_as_they_arrive(ledger):
    assert ledger.source.refresh() == set(), "there is no ledger yet"
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    sell(log, 1, 2)
    assert ledger.receive(log) == {BAR}
    assert ledger.source.refresh() == set()
    first, second = ledger.source.waiting(BAR, {}).sales
    sent = processed(first, second)
    assert ledger.source.sale(sent[second.body.nonce]) == second.body
    assert ledger.numbers(sent) == [] and not ledger.source.has_new_entries(BAR)
    sell(log, 3)
    ledger.receive(log)
    assert ledger.source.has_new_entries(BAR) and ledger.numbers(sent) == [3]


def test_fork_hides_no_sale_of_its_other_branch(ledger):
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    sell(log, 1)
    other = log.fork()
    sell(log, 2)
    ledger.receive(log)
    (first, second) = ledger.source.waiting(BAR, {}).sales
    sent = processed(first, second)
    ledger.numbers(sent)
    other.time_ms += 5
    sell(other, 3)
    ledger.receive(other)
    assert ledger.numbers(sent) == [3]


def test_register_that_was_enrolled_anew_counts_from_one_again(ledger):
    devices = sorted((ledger.venue.device(BAR, Role.READER) for _ in range(2)), key=lambda one: one.certificate.serial)
    new, old = (LogWriter(device, time_ms=time_ms) for device, time_ms in zip(devices, (2_000, 1_000), strict=True))
    sell(old, 1, 2)
    new.append(Kind.SALE, replace(sold(*BEERS), number=1, nonce=b"n" * 16).encode())
    ledger.receive(old, new)
    assert ledger.numbers() == [1, 2, 1]


def test_typed_amount_uses_the_effective_price_list_with_an_open_product(ledger):
    office = LogWriter(ledger.venue.device("office", Role.MANAGER), Lane.CONTROL)
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    typed = replace(
        sold(*BEERS), number=1, order=replace(sold(*BEERS).order, catalogue=b"", lines=(open_amount_line(500),))
    )
    log.append(Kind.SALE, replace(typed, tenders=(Tender(PaymentMethod.CASH, 500, b""),)).encode())
    ledger.receive(log)
    (sale,) = ledger.source.waiting(BAR, {}).sales
    assert ledger.source.prices(sale.entry, sale.body) is None
    without = replace(PRICES, products=tuple(item for item in PRICES.products if item.name != "Bar"), digest=b"")
    office.append(Kind.CATALOGUE, without.encode())
    office.append(Kind.CATALOGUE, PRICES.encode())
    ledger.receive(office)
    found = ledger.source.prices(sale.entry, sale.body)
    assert found is not None and found.digest == PRICES.digest


def test_replaced_ledger_is_detected_even_if_it_keeps_its_epoch(ledger):
    path, log = ledger.directory / DATABASE_FILE, LogWriter(ledger.venue.device(BAR, Role.READER))
    ledger.receive(LogWriter(ledger.venue.device("Bar B", Role.READER)))
    backup = path.read_bytes()
    sell(log, 1)
    ledger.receive(log)
    path.write_bytes(backup)
    with pytest.raises(LedgerUnavailable, match="restored or replaced"):
        ledger.numbers()
    with pytest.raises(LedgerUnavailable, match="restored or replaced"):
        ledger.receive(LogWriter(ledger.venue.device("Bar C", Role.READER)), log)


def test_ticket_load_is_no_sale_and_does_not_hold_up_the_sales_around_it(ledger):
    scene = tickets.TicketScene()
    scene.publish({tickets.FIRST: 5000})
    sell(gate := scene.gates[0], 1)
    scene.load(tickets.FIRST, gate)
    sell(gate, 2)
    assert ledger.receive(scene.office, gate) == {"Gate A"}
    assert [item.body.number for item in ledger.source.waiting("Gate A", {}).sales] == [1, 2]


def test_damaged_sale_is_not_declared(ledger):
    log = LogWriter(ledger.venue.device(BAR, Role.READER))
    sell(log, 1, 2)
    ledger.receive(log)
    flip_bit(ledger.directory / DATABASE_FILE, log.entries[1])
    with pytest.raises(LedgerUnavailable, match="is damaged: restore"):
        ledger.numbers()
