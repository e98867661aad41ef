"""Quotas at their real size, with real programs."""

import os
from contextlib import ExitStack, closing

import pytest

from mesh.core.kinds import Lane
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.device.writing import write_batches
from mesh.limits import QUOTA_MONEY_LOGS_MAX, QUOTA_STOP_SHARE
from mesh.payments.service.stored_status import status_on_disk
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
)
from tests.support.replication.batches import FILLER

pytestmark = pytest.mark.full


@pytest.fixture
def office(tmp_path):
    return create_office(tmp_path / "event")


def add_earlier_starts(directory, count):
    identity = load_identity(directory)
    with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT)) as store, store.transaction():
        for _ in range(count):
            logs = OpenLogs(identity.certificate.der, identity.signer, [])
            write_batches(store, logs.sign([EntryDraft(Lane.MONEY, FILLER, b"")], 0, os.urandom).values())


def test_crash_loop_opens_no_logs(office):
    counts = set()
    with ExitStack() as stack:
        register = Reader(enrol(office, "bar", "reader", "till"), stack)
        for _ in range(3):
            register.start(nfc=False)
            register.request("status", "status")
            register.program.kill()
            counts.add(len(inspect_directory(register.directory).logs()))
    assert len(counts) == 1


def test_reader_warns_and_stops_selling_before_its_quota(office):
    with ExitStack() as stack:
        register = Reader(enrol(office, "bar", "reader", "till"), stack)
        add_earlier_starts(register.directory, round(QUOTA_STOP_SHARE * QUOTA_MONEY_LOGS_MAX) - 2)
        register.start(nfc=False)
        assert "close to its transaction limit" in register.program.until("refused")["reason"]
        register.request("float 100", "drawer")
        register.program.kill()
        register.start(nfc=False)
        register.request("sale 5", "amber")
        register.request("cash", "paid")
        register.request("status", "status")
        assert "reached its transaction limit" in register.request("sale 5", "refused")["reason"]
    warnings = status_on_disk(register.directory, 0)["warnings"]
    assert any(one["blocking"] and "95% of its quota" in one["text"] for one in warnings)
