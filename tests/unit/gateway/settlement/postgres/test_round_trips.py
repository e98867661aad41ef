"""The number of statements that an operation sends does not grow with its entries and wristbands."""

from contextlib import contextmanager
from functools import partial

import pytest

from gateway.settlement.api.service import check_signatures
from gateway.settlement.audit import audit_ledger
from gateway.settlement.postgres.connection import Session
from gateway.settlement.reports.report import ledger_report, status_report
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.views.wristbands.cases import find_cases
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.ledger import Evening as LedgerEvening
from tests.support.histories.stock import Evening as StockEvening
from tests.support.register.stock import offered
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers

WRISTBANDS = 90
"""More than any bound, so that a statement per wristband, abort or entry exceeds it."""
STATEMENTS_MAX = {
    "upload": 18,
    "duplicate upload": 4,
    "verification": 5,
    "acknowledgements": 2,
    "revocation": 15,
    "takeover": 30,
    "rebuild": 45,
    "status": 8,
    "show": 45,
    "takings": 15,
    "stock": 2,
    "cases": 4,
    "night": 10,
    "verify": 55,
}
"""Before the venue configuration has arrived, and so under rules version 1."""
CONFIGURED_STATEMENTS_MAX = STATEMENTS_MAX | {"revocation": 18, "show": 65, "verify": 75}
"""Under the newest rules, which also follow reissues to carry balances over."""


class BusyEvening(LedgerEvening):
    """Each wristband has a double spend, aborts, a void, a gap, a reimbursement and a reissue."""

    def __init__(self, is_configured):
        super().__init__(seed=0)
        self.is_configured = is_configured
        self.office = LogWriter(self.venue.device("office", Role.MANAGER), Lane.CONTROL)
        self.misplace(self.bands[0], self.bars[0])
        for number in range(WRISTBANDS):
            band = Wristband(self.venue, 10_000 + number)
            band.issue(self.tills[0], 5000)
            for happen in (self.void, self.take_back, self.give_up, self.lose, self.bear, self.sell, self.reissue):
                happen(band, self.bars[number % len(self.bars)])

    @property
    def logs(self):
        return [log for log in super().logs if self.is_configured or log is not self.config]

    def upload(self, *logs):
        return [OfferedBatch(*batch) for log in logs or self.logs for batch in log.runs()]


@pytest.fixture
def counts(monkeypatch):
    """`with counts.of(name)` records the number of statements that the block sends."""

    class Counts(dict):
        total = 0

        @contextmanager
        def of(self, name):
            before = self.total
            yield
            self[name] = self.total - before

    def cursor(session, original=Session.cursor):
        counted.total += 1
        return original(session)

    counted = Counts()
    monkeypatch.setattr(Session, "cursor", cursor)
    return counted


def operate(ledgers, directory, evening, counts):
    """Run every operation, and return the final report."""
    directory.mkdir()
    upload, root = evening.upload(), evening.venue.root
    with ledgers.open(directory, root) as ledger:
        with counts.of("upload"):
            assert {result.code for result in ledger.accept(upload)} == {BatchStatus.ACCEPTED}
        with counts.of("duplicate upload"):
            assert not any(result.stored for result in ledger.accept(upload))
        with counts.of("verification"):
            ledger.mark_all_verified(check_signatures(ledger.next_unverified_logs(10_000)))
        assert ledger.totals().verified == ledger.count_entries()
        with counts.of("acknowledgements"):
            ledger.changes(0, 100)
        evening.office.append(Kind.REVOCATION, evening.venue.revoke(evening.bars[1].device, {}))
        with counts.of("revocation"):
            ledger.accept(evening.upload(evening.office))
        assert ledger.revoked_serials()
    with counts.of("takeover"), ledgers.open(directory, root):
        pass
    with ledgers.open(directory, root) as ledger:
        operations = {
            "rebuild": ledger.book_anew,
            "status": partial(status_report, ledger, "service"),
            "show": partial(ledger_report, ledger),
            "takings": ledger.reports.takings,
            "cases": lambda: find_cases(ledger.reports.cases()),
            "night": lambda: ledger.reports.holdings().fold_all(),
            "verify": partial(audit_ledger, ledger),
        }
        for name, operation in operations.items():
            with counts.of(name):
                operation()
        return ledger_report(ledger) | {"epoch": None}


@pytest.mark.full
@pytest.mark.parametrize(("is_configured", "bounds"), [(True, CONFIGURED_STATEMENTS_MAX), (False, STATEMENTS_MAX)])
def test_every_operation_sends_a_bounded_number_of_statements(
    database_address, tmp_path, counts, is_configured, bounds
):
    report = operate(PostgresLedgers(database_address), tmp_path / "postgresql", BusyEvening(is_configured), counts)
    assert not {name: count for name, count in counts.items() if count > bounds[name]}
    assert len(report["conflicts"]) > WRISTBANDS / 3 and report["missing"] and report["borne"] and report["losses"]
    assert report == operate(SqliteLedgers(), tmp_path / "sqlite", BusyEvening(is_configured), counts)


def test_stock_of_all_products_is_read_together(database_address, counts):
    evening = StockEvening(0)
    with PostgresLedgers(database_address).new(evening.venue.root) as ledger:
        ledger.accept(offered(evening.logs))
        with counts.of("stock"):
            assert len(ledger.reports.stock()) > STATEMENTS_MAX["stock"]
    assert counts["stock"] <= STATEMENTS_MAX["stock"]
