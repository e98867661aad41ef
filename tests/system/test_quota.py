"""Quotas at their real size, with real programs."""

import os
from contextlib import ExitStack, closing

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.device.writing import write_batches
from mesh.limits import QUOTA_MONEY_LOGS_MAX, QUOTA_STOP_SHARE
from mesh.shell.identity.keys import load_identity
from mesh.shell.service.status import status_on_disk
from mesh.shell.storage.read_only import inspect_directory
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.ondisk.event import wait_until
from tests.pieces import FILLER
from tests.programs import TREE, Program
from tests.released import RELEASES, unpack
from tests.system.test_older_version import ALONE, Bar
from tests.system.test_register import VENUE, Register, done

pytestmark = pytest.mark.full


@pytest.fixture
def enrol(tmp_path):
    done(VENUE, "init", tmp_path / "event", "--name", "Riverside", "--zone", "field", "--per-tap-cap", "50")

    def enrol(name, *roles):
        options = [f"--role={role}" for role in roles or ("reader", "till")]
        done(VENUE, "enrol", name, *options, "--venue", tmp_path / "event", "--device", tmp_path / name)
        return tmp_path / name

    return enrol


def add_earlier_starts(directory, count, kind):
    identity = load_identity(directory)
    with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT)) as store, store.transaction():
        for _ in range(count):
            logs = OpenLogs(identity.certificate.der, identity.signer, [])
            write_batches(store, logs.sign([EntryDraft(Lane.MONEY, kind, b"")], 0, os.urandom).values())


def test_crash_loop_opens_no_logs(enrol):
    counts = set()
    with ExitStack() as stack:
        register = Register(enrol("bar"), stack)
        for _ in range(3):
            register.open()
            register.types("status", "status")
            register.program.kill()
            counts.add(len(inspect_directory(register.directory).logs()))
    assert len(counts) == 1


def test_reader_warns_and_stops_selling_before_its_quota(enrol):
    with ExitStack() as stack:
        register = Register(enrol("bar"), stack)
        add_earlier_starts(register.directory, round(QUOTA_STOP_SHARE * QUOTA_MONEY_LOGS_MAX) - 2, FILLER)
        register.open()
        assert "most of its quota" in register.program.until("refused")["reason"]
        register.types("float 100", "drawer")
        register.program.kill()
        register.open()
        register.types("sale 5", "amber")
        register.types("cash", "paid")
        register.types("status", "status")
        assert "used up its quota" in register.types("sale 5", "refused")["reason"]
    warnings = status_on_disk(register.directory, 0)["warnings"]
    assert any(one["blocking"] and "95% of its quota" in one["text"] for one in warnings)


def test_sales_settle_after_a_released_reader_crash_looped(enrol, tmp_path):
    books, gate, old, new = enrol("books", "settlement"), enrol("gate", "gateway"), enrol("old"), enrol("new")
    add_earlier_starts(old, QUOTA_MONEY_LOGS_MAX + 100, Kind.GENESIS)
    with ExitStack() as stack:
        service = stack.enter_context(Program("gateway.settlement.cli:settlement", "run", "--dir", books, *ALONE[1:]))
        upstream = f"https://127.0.0.1:{service.until('ready')['port']}"
        gateway = stack.enter_context(
            Program("gateway.cli:gateway", "run", "--dir", gate, *ALONE, "--upstream", upstream)
        )
        port = gateway.until("ready")["port"]
        bars = [
            Bar(old, tmp_path, port, stack, unpack(RELEASES[-1], tmp_path / "release")),
            Bar(new, tmp_path, port, stack, TREE),
        ]
        assert "old is over its quota" in gateway.until("note")["text"]
        assert bars[0].pays("topup 20", "anna")["balance_minor"] == 2000
        assert bars[1].pays("sale 6.50", "anna")["balance_minor"] == 1350
        # A stopped device's status counts a tap as safe only once its acknowledgement has come back.
        for directory in (old, new):
            wait_until(lambda directory=directory: not status_on_disk(directory, 0)["own"]["here_only"]["taps"])
        report = done("gateway.settlement.cli:settlement", "show", "--dir", books)
    assert "2 taps of 1 cards" in report and "quota: old is over" in report
