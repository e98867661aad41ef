"""An upgrade corrects the balances that 0.4 stored wrongly, and rebuilds no ledger that is right."""

import os
import pickle
import subprocess
import sys
from contextlib import closing

import pytest

from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, open_local_ledger
from gateway.settlement.audit import audit_ledger
from gateway.settlement.opening import locate_ledger
from mesh.core.kinds import Operation
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Purchase, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from tests.support.backends.sale_events import TAPS, drain
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, uploads
from tests.support.histories.replacement import ReplacementScene
from tests.support.paths import TREE
from tests.support.releases import unpack
from tests.support.rules import RULES_GUEST_ACCOUNTS
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers

pytestmark = pytest.mark.full
POST = """
import pickle, sys
from contextlib import closing
from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, open_local_ledger
from mesh.core.certificate import parse_venue_root

ledgers, directory, certificate, history = pickle.load(sys.stdin.buffer)
root = parse_venue_root(certificate)
local = open_local_ledger(directory / ACCOUNTS_LEDGER_FILE, root)
with ledgers.open(directory, root) as ledger, closing(local):
    for upload in history:
        ledger.accept(upload)
        local.accept(upload)
"""


@pytest.fixture(params=["sqlite", "postgres"])
def ledgers(request):
    if request.param == "sqlite":
        return SqliteLedgers()
    return PostgresLedgers(request.getfixturevalue("database_address"))


def post_with_release(ledgers, directory, history):
    """Write a ledger, and a gateway's ledger for its backends, from a list of uploads."""
    environment = os.environ | {"PYTHONPATH": f"{unpack('24ce76de', directory / 'source')}{os.pathsep}{TREE}"}
    arguments = pickle.dumps((ledgers, directory, VENUE.root.der, history))
    subprocess.run([sys.executable, "-c", POST], input=arguments, cwd=directory, env=environment, check=True)


def late_abort():
    scene = ReplacementScene(sales=0, rules=RULES_GUEST_ACCOUNTS)
    lost = Wristband(VENUE, 5)
    lost.issue(scene.till, 1000)
    torn = lost.propose(scene.bar_c.device, Operation.SALE, 200)
    lost.sealed = torn.written
    scene.other.reissue(scene.till, lost, 800)
    before = uploads(scene.logs)
    scene.bar_c.abort(torn.tap_id, torn.written)
    return [before, uploads(scene.logs)]


def timely_abort():
    return late_abort()[1:]


def manager_refund():
    scene = ReplacementScene(sales=0)
    scene.other.issue(scene.till, 1000)
    sale = scene.other.sell(scene.bar_a, 450)
    written = record_hash(sale.written[:RECORD_BYTES])[:HASH_PREFIX_BYTES]
    refund = ManagerAdjustment(
        reason=Reason.REFUND,
        subject=bytes(16),
        card=scene.other.card,
        wristband_minor=450,
        sales_minor=-450,
        purchase=Purchase((written,), 0, ((1900, 450),)),
    )
    scene.office.append(refund.kind, refund.encode())
    return [uploads(scene.logs)]


@pytest.mark.parametrize(("history", "is_right"), [(late_abort, False), (manager_refund, False), (timely_abort, True)])
def test_upgraded_ledger_equals_one_built_from_its_entries(tmp_path, ledgers, history, is_right):
    post_with_release(ledgers, tmp_path, history())
    with locate_ledger(tmp_path, VENUE.root).read() as stored:
        verdict = stored.is_up_to_date, stored.needs_rebuild
    with ledgers.open(tmp_path, VENUE.root) as upgraded:
        assert audit_ledger(upgraded).differences == ()
    assert verdict == (is_right, not is_right)


@pytest.mark.parametrize("history", [late_abort, manager_refund])
def test_backend_gets_the_right_amounts_from_the_outbox_that_it_had(tmp_path, history):
    def deliver(directory):
        with closing(open_local_ledger(directory / ACCOUNTS_LEDGER_FILE, VENUE.root)) as ledger:
            ledger.accept(posted[-1])
            return {event["tap"]: event["amount"] for event in drain(ledger, TAPS)}

    posted = history()
    post_with_release(SqliteLedgers(), tmp_path, posted)
    (tmp_path / "link").hardlink_to(tmp_path / ACCOUNTS_LEDGER_FILE)
    (tmp_path / "new").mkdir()
    assert deliver(tmp_path) == deliver(tmp_path / "new")
    assert (tmp_path / "link").samefile(tmp_path / ACCOUNTS_LEDGER_FILE), "a new file would resend every tap"
