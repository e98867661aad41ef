"""Storing, verifying and acknowledging an upload never scans a table, so its cost does not grow with the ledger."""

from contextlib import closing
from unittest.mock import patch

from gateway.backends.local_ledger import LocalLedger
from gateway.backends.outbox import BackendOutbox
from gateway.settlement.sqlite_store import SqliteLedger, SqliteRows
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log


def irregular_logs(venue):
    """Return logs with a void, a double spend, an abort, a quarantined entry, a fork and a revocation."""
    till, bar, other = (LogWriter(venue.device(name, Role.READER, Role.TILL)) for name in ("till", "bar", "other"))
    band = Wristband(venue, 1)
    band.issue(till, 5000)
    band.void(bar, band.sell(bar, 100))
    band.clone().sell(other, 200)
    sale = band.sell(bar, 300)
    bar.abort(sale.tap_id, sale.written)
    fork = bar.fork()
    bar.append(Kind.TAP, b"malformed")
    band.sell(fork, 400)
    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revocation(other.device))
    return config_log(venue), till, bar, other, fork, office


def test_no_statement_of_an_upload_scans_a_table(tmp_path):
    venue, statements = Venue(), {}

    def record(cursor, sql, bindings):
        statements[sql.strip()] = bindings
        return True

    with closing(LocalLedger(tmp_path / "ledger.db", venue.root)) as ledger:
        db = ledger._db
        db.exec_trace = record
        BackendOutbox(db)
        for log in irregular_logs(venue) * 2:
            ledger.accept([OfferedBatch(*batch) for batch in log.runs(entries_max=2)])
            while (work := ledger.next_unverified(512)) is not None:
                ledger.mark_verified(work, [])
            ledger.changes(0, 256)
        ledger.outbox.queued("backend", 10)
        db.exec_trace = None
        queries = {sql: values for sql, values in statements.items() if sql.startswith(("SELECT", "DELETE", "UPDATE"))}
        plans = {row[-1] for sql, values in queries.items() for row in db.execute(f"EXPLAIN QUERY PLAN {sql}", values)}
    assert len(queries) > 10
    scans = {plan for plan in plans if plan.startswith("SCAN") or "AUTOMATIC" in plan}
    assert all("worth_losses" in plan for plan in scans), scans  # A partial index, which has only the rows wanted.


def test_only_a_writer_scans_for_replaced_wristbands_when_it_opens(tmp_path):
    venue = Venue()
    path = tmp_path / "ledger.db"
    with closing(SqliteLedger(path, venue.root)) as ledger:
        ledger.accept([OfferedBatch(*batch) for batch in config_log(venue).runs()])
    with patch.object(SqliteRows, "irregular_cards", return_value=[]) as scan:
        SqliteLedger(path, venue.root, read_only=True).close()
        assert not scan.called
        SqliteLedger(path, venue.root).close()
        assert scan.called
