"""An upgrade corrects the balances that 0.4 stored wrongly, and rebuilds no ledger that is right.

For each history, 0.4 wrote a ledger on SQLite, one on PostgreSQL, and a gateway's ledger for its backends:

- `late_abort`: a wristband with 10.00 was reissued with 8.00, and the abort of its sale of 2.00 arrived afterwards;
- `timely_abort`: the same entries in one upload;
- `manager_refund`: a manager refunded a sale of 4.50, which 0.4 did not post.
"""

from contextlib import closing

import psycopg
import pytest

from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, open_local_ledger
from gateway.settlement.audit import audit_ledger
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import OfferedBatch
from mesh.core.certificate import parse_venue_root
from mesh.core.chain import encode_batch
from tests.support.backends.sale_events import TAPS, drain
from tests.support.processes.deployment import use_database
from tests.support.processes.event import unpack_event
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers

pytestmark = pytest.mark.full


@pytest.fixture
def directory(history, tmp_path):
    return unpack_event("24ce76de-balances", tmp_path).directory / history


@pytest.fixture
def root(directory):
    return parse_venue_root((directory.parent / "root.der").read_bytes())


@pytest.fixture(params=["sqlite", "postgres"])
def ledgers(request, directory):
    if request.param == "sqlite":
        return SqliteLedgers()
    address = request.getfixturevalue("database_address")
    with psycopg.connect(address, autocommit=True) as connection:
        connection.execute((directory / "ledger.sql").read_bytes())
    (directory / DATABASE_FILE).unlink()
    use_database(directory, address)
    return PostgresLedgers(address)


@pytest.mark.parametrize(
    ("history", "is_right"), [("late_abort", False), ("manager_refund", False), ("timely_abort", True)]
)
def test_upgraded_ledger_equals_one_built_from_its_entries(directory, root, ledgers, is_right):
    with locate_ledger(directory, root).read() as stored:
        verdict = stored.is_up_to_date, stored.needs_rebuild
    with ledgers.open(directory, root) as upgraded:
        assert upgraded.totals().taps
        assert audit_ledger(upgraded).differences == ()
    assert verdict == (is_right, not is_right)


@pytest.mark.parametrize("history", ["late_abort", "manager_refund"])
def test_backend_gets_the_right_amounts_from_the_outbox_that_it_had(directory, root):
    def deliver(home):
        with closing(open_local_ledger(home / ACCOUNTS_LEDGER_FILE, root)) as ledger:
            ledger.accept(upload)
            return {event["tap"]: event["amount"] for event in drain(ledger, TAPS)}

    with SqliteLedgers().open(directory, root) as stored:
        logs = [(chain.log_id, list(chain.entries)) for chain in stored.chains()]
    upload = [OfferedBatch(log_id, len(entries), encode_batch(entries)) for log_id, entries in logs]
    (directory / "link").hardlink_to(directory / ACCOUNTS_LEDGER_FILE)
    (directory / "new").mkdir()
    assert deliver(directory) == deliver(directory / "new") != {}
    assert (directory / "link").samefile(directory / ACCOUNTS_LEDGER_FILE), "a new file would resend every tap"
