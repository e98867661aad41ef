"""The ledger that the office runs itself: restarts, copies, and interrupted moves."""

import os
import re
import shutil
import signal
from unittest.mock import patch

import pytest
import trio

from gateway.office import ledger_move
from gateway.office.pages.this_computer import host_ledger
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.file_store import FileStore
from mesh.core.join_code import parse_code
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError
from mesh.office import join_server
from mesh.office.cutoff.plan import CutoffPreset
from mesh.office.hosted import HostedState
from mesh.office.revoke import revoke
from mesh.office.state import load_office
from mesh.office.venue import enrol_locally
from mesh.payments.formats.approval import Approval, tap_digest
from mesh.payments.formats.join import JoinRefused
from mesh.payments.formats.online_check import CheckRequest, Limit
from mesh.payments.join import client
from mesh.payments.running.device import open_device
from mesh.shell.identity.authority import open_authority
from mesh.shell.identity.keys import CERTIFICATE_FILE
from mesh.shell.join.stream import ConnectionLost
from mesh.shell.net.network import Endpoint
from mesh.shell.system.lock import is_locked, read_lock_owner
from tests.support.backups import make_backup, recovery_key, unpack
from tests.support.devices.joining import make_event
from tests.support.office import running_office
from tests.support.processes.commands import GATEWAY, NODE
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, Reader
from tests.support.processes.programs import Program, eventually, free_tcp_ports

pytestmark = pytest.mark.full


@pytest.fixture
def venue(tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    host_ledger(venue)
    return venue


def ledgers(venue):
    return [
        device.name
        for device in open_authority(venue / "authority").active_devices()
        if Role.SETTLEMENT in device.roles
    ]


def add_server(browser, name="Server"):
    slip = browser.submit(browser.get("/devices"), "/devices/add", name=name, kind="server")
    return parse_code(re.search(r"(?:\w{5}-){4}\w{5}", slip.text)[0])


def join(browser, code, directory):
    at = Endpoint(HOST, browser.office.joining.wait_until_listening())
    trio.run(lambda: client.join_venue(code, directory, at=at, interface=HOST, report=lambda line: None))


def resume(browser):
    return browser.submit(browser.get("/devices"), "/computer/resume", original_is_off="on")


def restore(venue, directory):
    return unpack(make_backup(venue, venue / "ledger"), recovery_key(venue), directory)


async def request_approval(till):
    async with open_device(till) as device:
        (wristband,) = device.views.cards.cards()
        (top_up,) = device.views.cards.account(wristband).counted
        approval = Approval(wristband, top_up.written, top_up.author, tap_digest(bytes(16)), 0, 1500)
        request = CheckRequest(wristband, approval.subject, next(iter(Limit)))
        await device.append(Lane.CONTROL, Kind.CHECK_REQUEST, request.encode())
    return approval


def open_approvals(venue):
    return trio.run(lambda: load_office(venue, read_only=True)).views.approvals.all_open()


def lose_connection(*arguments):
    raise ConnectionLost("interrupted")


def test_failed_ledger_restarts_and_its_copies_wait_to_be_resumed(venue, tmp_path):
    with running_office(venue) as original:
        original.wait_for("/", "The ledger is running")
        os.kill(int(read_lock_owner(venue / "ledger")), signal.SIGKILL)
        assert "unreachable" not in original.wait_for("/", "The ledger has stopped").text
        original.wait_for("/", "The ledger is running")
        restored = restore(venue, tmp_path / "restored")
        assert (restored / "ledger/settlement.db").exists()
        with running_office(restored, original.office.hosting.peers()) as browser:
            assert "Office ledger is still running elsewhere" in resume(browser).text
            assert not is_locked(restored / "ledger")
    assert not is_locked(venue / "ledger")
    with running_office(restored) as browser:
        assert "tick the box" in browser.submit(browser.get("/"), "/computer/resume").text
        assert "This computer now runs Office ledger." in resume(browser).text
        browser.wait_for("/", "The ledger is running")


def test_resuming_without_any_device_warns_of_the_loss(venue, tmp_path):
    with running_office(restore(venue, tmp_path / "restored")) as browser:
        preview = resume(browser)
        assert re.search(r"after the backup of .*\d:\d\d.* is lost.* already spent or paid out", preview.text)
        assert browser.office.hosting.ledger.state is HostedState.COPIED
        assert "This computer now runs Office ledger." in browser.confirm(preview).text
        assert not browser.office.is_restored


def test_server_gets_neither_a_copied_nor_a_revoked_ledger(venue, tmp_path):
    copy = shutil.copytree(venue, tmp_path / "copy")
    server = tmp_path / "server"
    with running_office(copy) as browser:
        preview = browser.submit(browser.get("/devices"), "/computer/continue")
        assert "after this copy was made is lost" in preview.text
        browser.confirm(preview)
        code = add_server(browser)
        with pytest.raises(JoinRefused, match="Resume on this computer"):
            join(browser, code, server)
        trio.run(revoke, copy, "Office ledger", CutoffPreset.HELD)
        join(browser, code, server)
    assert ledgers(copy) == ["Server"]
    assert not (server / "settlement.db").exists()


def test_paired_manager_sees_nothing_of_this_computer(venue, tmp_path):
    copy = shutil.copytree(venue, tmp_path / "copy")  # It starts no program.
    with running_office(copy, shared=True) as organiser, organiser.paired("Mia", "manager") as manager:
        assert 'id="hosted"' in organiser.get("/devices").html
        assert 'id="hosted"' not in manager.get("/devices").html + manager.get("/overview").html


def test_copied_directory_starts_nothing_even_if_declared_moved(venue, tmp_path, monkeypatch):
    monkeypatch.setenv("TAPMESH_DEVICE", "none")
    with running_office(venue) as browser:
        assert "tops up as Office register." in browser.submit(browser.get("/devices"), "/computer/register").text
    with running_office(shutil.copytree(venue, tmp_path / "copy")) as browser:
        page = browser.submit(browser.get("/devices"), "/devices/moved")
        assert "The ledger is not running" in page.text
        assert "The register is not running" in page.text


@pytest.mark.parametrize(("name", "role"), [("Second", Role.SETTLEMENT), ("Office ledger", Role.READER)])
def test_second_ledger_or_taken_name_is_refused_and_leaves_no_directory(venue, tmp_path, name, role):
    with pytest.raises(LocalError, match=r"no second one|already"):
        trio.run(enrol_locally, venue, tmp_path / "device", name, frozenset({role}), None)
    assert not (tmp_path / "device").exists()


def test_move_resumes_after_each_step_and_keeps_open_approvals(venue, tmp_path, stack):
    till = Reader(tmp_path / "till", stack)
    server = tmp_path / "server"
    trio.run(enrol_locally, venue, till.directory, "Till", frozenset({Role.TILL}), "north")
    till.start()
    till.tap("topup 20.00")
    till.program.quit()
    approval = trio.run(request_approval, till.directory)
    with running_office(venue) as browser:
        browser.wait_for("/", "The ledger is running")
        with Program(
            NODE, "run", "--dir", till.directory, *LOCAL_OPTIONS, f"--peer={browser.office.hosting.peers()[0]}"
        ):
            eventually(lambda: open_approvals(venue) == [approval])
        restored = restore(venue, tmp_path / "restored")
        code = add_server(browser)
        assert browser.office.hosting.ledger.state is HostedState.ENABLED
        steps = {"back_up": FileStore, "revoke": ledger_move, "enrol": join_server, "send_ledger": join_server}
        for step, owner in (*steps.items(), ("_install", client)):
            with patch.object(owner, step, lose_connection), pytest.raises(ConnectionLost):
                join(browser, code, server)
            assert not is_locked(venue / "ledger")
            assert not (server / CERTIFICATE_FILE).exists()
        with pytest.raises(JoinRefused, match="has gone to Server"):
            join(browser, add_server(browser, "Rival"), tmp_path / "rival")
        browser.submit(browser.get("/devices"), "/devices/withdraw", name="Rival")
    address = Endpoint(HOST, *free_tcp_ports(1))
    with running_office(venue, [address]) as browser:
        assert "The ledger is moving" in browser.get("/").text
        assert "no backup was written" in browser.get("/backup/download").text
        assert browser.get("/changes").text.count("to move to Server") == 1
        join(browser, code, server)
        assert ledgers(venue) == ["Server"]
        with FileStore(server, open_authority(venue / "authority").root).read_rows() as rows:
            assert [row.granted for row in rows.held(CheckRow)] == [approval]
        stack.enter_context(Program(GATEWAY, "run", "--dir", server, *LOCAL_OPTIONS, f"--listen={address}"))
        eventually(lambda: open_approvals(venue) == [approval])
    with running_office(restored, [address]) as browser:
        browser.wait_for("/devices", "The ledger was retired or revoked")
