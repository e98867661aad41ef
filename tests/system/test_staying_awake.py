"""Each way of running the ledger keeps the computer awake. The desktop is a stand-in on a D-Bus of the test's own."""

import json
import queue
import subprocess
import threading
from contextlib import suppress

import pytest
import trio
from jeepney import HeaderFields, MessageType, new_method_return
from jeepney.bus_messages import message_bus
from jeepney.io.blocking import open_dbus_connection

from gateway.office.pages.this_computer import host_ledger
from mesh.shell.system.sleep import LEAVE_SLEEP_ALONE
from tests.support.deadline import DEADLINE_S
from tests.support.devices.joining import make_event
from tests.support.network.avahi import BUS
from tests.support.office import running_office
from tests.support.processes.commands import GATEWAY, SETTLEMENT, STATUS
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, stop
from tests.support.processes.programs import Program, eventually, run_ok

pytestmark = pytest.mark.full
INHIBIT_SUSPEND = 4
WARNING = "could not be kept awake"
COMMANDS = [(GATEWAY, f"--ledger-listen={HOST}:0"), (SETTLEMENT, f"--interface={HOST}")]


@pytest.fixture
def venue(tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    host_ledger(venue)
    return venue


@pytest.fixture
def bus(tmp_path, stack, require_program, monkeypatch):
    """The address of a graphical session's bus, on which nothing prevents sleep."""
    (tmp_path / "bus.conf").write_text(BUS.format(bus=tmp_path / "bus"))
    command = [require_program("dbus-daemon"), f"--config-file={tmp_path}/bus.conf", "--print-address"]
    daemon = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    stack.callback(daemon.terminate)
    address = daemon.stdout.readline().strip()
    for name in LEAVE_SLEEP_ALONE:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DBUS_SESSION_BUS_ADDRESS", address)
    monkeypatch.setenv("WAYLAND_DISPLAY", "test")
    monkeypatch.setenv("XDG_SESSION_DESKTOP", "gnome")
    return address


class Desktop:
    """GNOME's session manager. An inhibitor lasts as long as its client's connection."""

    def __init__(self, address, stack):
        self._calls = queue.Queue()
        self._observer = stack.enter_context(open_dbus_connection(address))
        connection = open_dbus_connection(address)
        connection.send_and_get_reply(message_bus.RequestName("org.gnome.SessionManager"))
        threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection):
        with connection, suppress(OSError):  # Until the bus ends.
            while True:
                call = connection.receive()
                if call.header.message_type is MessageType.method_call:
                    connection.send(new_method_return(call, "u", (1,)))
                    self._calls.put(call)

    def await_inhibitor(self):
        call = self._calls.get(timeout=DEADLINE_S)
        assert (call.header.fields[HeaderFields.member], call.body[-1]) == ("Inhibit", INHIBIT_SUSPEND)
        return call.header.fields[HeaderFields.sender]

    def is_inhibited_by(self, client):
        return self._calls.empty() and self._observer.send_and_get_reply(message_bus.NameHasOwner(client)).body[0]


def read_warnings(venue):
    status = json.loads(run_ok(STATUS, "--dir", venue / "ledger", "--json"))
    return [warning["code"] for warning in status["warnings"]]


@pytest.mark.parametrize(("command", "option"), COMMANDS)
def test_ledger_prevents_sleep_until_it_stops(venue, bus, stack, command, option):
    desktop = Desktop(bus, stack)
    with Program(command, "run", "--dir", venue / "ledger", *LOCAL_OPTIONS, option) as ledger:
        client = desktop.await_inhibitor()
        ledger.until("ready")
        assert "may_sleep" not in read_warnings(venue)
        assert desktop.is_inhibited_by(client)
        stop(ledger)
    eventually(lambda: not desktop.is_inhibited_by(client))


@pytest.mark.parametrize(("command", "option"), COMMANDS)
def test_ledger_warns_and_runs_if_the_desktop_refuses(venue, bus, command, option):
    with Program(command, "run", "--dir", venue / "ledger", *LOCAL_OPTIONS, option) as ledger:
        assert WARNING in ledger.until("may_sleep")["text"]
        ledger.first("ready")
        assert "may_sleep" in read_warnings(venue)
        stop(ledger)


def test_office_shows_its_ledgers_warning(venue, bus):
    with running_office(venue) as browser:
        page = browser.wait_for("/", WARNING)
        assert "not to go to sleep" not in page.text
