"""A board's register as staff and guests use it: its page's WebSocket, and wristbands on its emulated PN532."""

import json
import os
import re
import secrets
import socket
from contextlib import closing, contextmanager, suppress

import httpx2
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from tests.support.deadline import DEADLINE_S
from tests.support.hardware.serial_board import IN_LIST_PASSIVE_TARGET, PtyBoard
from tests.support.machines.nspawn import wait_until

LAUNCH_FILE = "/var/lib/tapmesh/device/screen.html"
POLLS_TO_NOTICE_REMOVAL = 3


class PromptPtyBoard(PtyBoard):
    """Answers ahead of other work, because the driver gives a PN532 only 100 ms."""

    def _serve(self, master, slave):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        super()._serve(master, slave)


class Page:
    """An open page. `state` is what it shows."""

    def __init__(self, connection, host, query):
        self._connection, self._client, self._text = connection, WSConnection(ConnectionType.CLIENT), ""
        self.state, self._was_missed = None, False
        origin = [(b"Origin", f"http://{host}".encode())]
        connection.sendall(self._client.send(Request(host, f"/live?{query}", extra_headers=origin)))
        self._receive()

    def command(self, text, order_id=None):
        """Give a command, and wait until it has taken effect. Like staff, repeat it if the screen had just changed."""
        while True:
            self._was_missed, number = False, self.state["number"]
            self._send(f"new {number} {order_id} {text}" if order_id else f"do {number} {text}")
            self.outcome(secrets.token_hex(8))  # Queries are answered after earlier commands.
            if not self._was_missed:
                return

    def outcome(self, order_id):
        self._send(f"ask {order_id}")
        while "outcomes" not in (message := self._receive()):
            self._was_missed |= "missed" in message
        return message["outcomes"][order_id]

    def until(self, condition):
        """Keep the page up to date until `condition` holds."""
        return wait_until(lambda: self.outcome(secrets.token_hex(8)) and condition(), lambda: self.state)

    def _send(self, text):
        self._connection.sendall(self._client.send(TextMessage(text)))

    def _receive(self):
        while True:
            event = next(self._client.events(), None)
            if event is None:
                self._client.receive_data(self._connection.recv(65536) or None)
            elif not isinstance(event, AcceptConnection):
                assert isinstance(event, TextMessage), event
                self._text += event.data
                if event.message_finished:
                    break
        message, self._text = json.loads(self._text), ""
        if "number" in message:
            self.state = message
            self._send(f"taken {message['number']}")
        return message


class Register:
    """The register of the device `name`. Create it before the machine boots."""

    def __init__(self, machine, name="", launch_file=LAUNCH_FILE):
        self._launch_file = launch_file
        self.machine, self.name, self._screen_id = machine, name, secrets.token_hex(8)
        self._pty = PromptPtyBoard(machine.directory / "pn532")
        self._pty.plug_in()
        machine.attach_serial_port(self._pty.path)

    def close(self):
        self._pty.unplug()

    def fetch(self, path):
        """Return the JSON of one of the page's routes, or None while the register does not serve it."""
        if (launch := self._launch()) is None:
            return None
        port, key = launch
        with self.machine.host.namespace.entered(), httpx2.Client(timeout=DEADLINE_S, trust_env=False) as http:
            try:
                response = http.get(f"http://127.0.0.1:{port}{path}", headers={"x-tapmesh-key": key})
            except httpx2.TransportError:
                return None
        return response.json() if response.is_success else None

    @contextmanager
    def page(self):
        """Open the page, as soon as the register takes wristbands."""
        wait_until(lambda: (self.fetch("/about") or {}).get("has_antenna"), self.machine.journal)
        port, key = self._launch()
        with self.machine.host.namespace.entered():
            connection = socket.create_connection(("127.0.0.1", port), DEADLINE_S)
        with closing(connection):
            yield Page(connection, f"127.0.0.1:{port}", f"{key}&screen={self._screen_id}")

    def pay(self, order, wristband):
        """Enter an order, and tap a wristband until the register approves it."""
        order_id, antenna = secrets.token_hex(8), self._pty.board
        with self.page() as page:
            page.command(order, order_id)
            if page.outcome(order_id) != "open" and page.until(lambda: page.state["pin"])[0] == "float":
                page.command(f"float 100 then {order}", order_id)
            assert page.outcome(order_id) == "open", page.state
            polls = antenna.commands[IN_LIST_PASSIVE_TARGET] + POLLS_TO_NOTICE_REMOVAL
            page.until(lambda: antenna.commands[IN_LIST_PASSIVE_TARGET] >= polls)
            antenna.chip = wristband.on_antenna()
            try:
                page.until(lambda: page.outcome(order_id) in {"paid", "unpaid"})
            finally:
                antenna.chip = None
            assert page.outcome(order_id) == "paid", page.state

    def close_night(self):
        """Count the drawer correctly if it has a float, and close the night."""
        with self.page() as page:
            if (cash_minor := self.fetch("/drawer")["expected_minor"]) is not None:
                page.command(f"count {cash_minor / 100:.2f}")
            page.command("close")

    def _launch(self):
        """Return the port and the key in the file that the board's browser opens."""
        with suppress(FileNotFoundError):
            if found := re.search(r'http://127.0.0.1:(\d+)/#(.+)"', self.machine.path(self._launch_file).read_text()):
                return int(found[1]), found[2]
        return None
