"""Two cashiers share a register, on its own page and on a tablet. Real programs, from the sign-in to the ledger."""

import hashlib
import json
import ssl
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPSConnection

import pytest
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from mesh.shell.system.files import write_new_file
from tests.support.deadline import DEADLINE_S
from tests.support.fiscal.processes import is_acknowledged
from tests.support.processes.commands import CATALOGUE, SETTLEMENT, STAFF, TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, free_tcp_ports, run_ok
from tests.support.wording import ShiftNotice

REPLIES = ("amber", "paid", "refused", "drawer", "signed_in", "report", "closed")


class Page:
    """A WebSocket client that names its screen, and gives commands as the register's page does."""

    def __init__(self, bar, port, key, browser_id, *, is_tablet=False):
        self._bar, self._port, self._key, self._id, self._is_tablet = bar, port, key, browser_id, is_tablet
        self._origin = f"{'https' if is_tablet else 'http'}://{HOST}:{port}"

    def _connect(self):
        if not self._is_tablet:
            return closing(HTTPConnection(HOST, self._port, timeout=DEADLINE_S))
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # Staff accept the self-signed certificate.
        return closing(HTTPSConnection(HOST, self._port, timeout=DEADLINE_S, context=context))

    def fetch(self, path, body=None):
        with self._connect() as connection:
            headers = {"x-tapmesh-key": self._key, "x-tapmesh-screen": self._id}
            connection.request("POST" if body else "GET", path, body, headers)
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else response.status

    @property
    def cashier(self):
        about = self.fetch("/about")
        assert about["needs_sign_in"] == (not about["cashier"])
        return about["cashier"]

    def do(self, command):
        """Give a command on a new connection, as after a reload, and return the reader's reply."""
        with self._connect() as connection:
            connection.connect()
            client, target = WSConnection(ConnectionType.CLIENT), f"/live?{self._key}&screen={self._id}"
            origin = [(b"Origin", self._origin.encode())]
            connection.sock.sendall(client.send(Request(f"{HOST}:{self._port}", target, extra_headers=origin)))
            text, is_complete = "", False
            while not is_complete:
                client.receive_data(connection.sock.recv(65536) or None)
                for event in client.events():
                    if not isinstance(event, AcceptConnection):
                        text, is_complete = text + event.data, event.message_finished
            connection.sock.sendall(client.send(TextMessage(f"do {json.loads(text)['number']} {command}")))
            return self._bar.program.until(*REPLIES)

    def sell(self, order):
        assert self.do(order)["notice"] == "armed"
        return self.do("cash")["amount_minor"]


def pair_tablet(bar, key):
    """Store tablet 1's key, as pairing does, for the reader's next start."""
    digest = hashlib.sha256(key.encode()).hexdigest()
    write_new_file(bar.directory / "tablet-1.key", f"{digest} Fri 18:00".encode(), private=True)


def tap(bar):
    bar.present()
    assert bar.program.until("green", "red")["event"] == "green"
    bar.remove_wristband()


@pytest.mark.full
def test_access_codes_reach_neither_a_cashiers_tablet_nor_a_drawer_note(tmp_path):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;no\nSam;826403;yes\n")
    with ExitStack() as stack:
        bar = Reader(enrol(office, "Bar A", "reader"), stack)
        bar.start("--screen", "0", "--tablets", f"{HOST}:{free_tcp_ports(1)[0]}")
        screen = bar.program.first("screen")
        cashier, supervisor = (Page(bar, screen["port"], screen["address"].partition("#")[2], 16 * one) for one in "ab")
        cashier.do("sign in 4711")
        supervisor.do("sign in 826403")
        assert (cashier.fetch("/tablets")["may_pair"], cashier.fetch("/tablets", "in")) == (False, 403)
        assert "<svg" in supervisor.fetch("/tablets", "in")["qr"]

        supervisor.do("float 50")
        assert supervisor.do("take out 1 ticket refund 7K2M0-XW4Q1")["note"] == "ticket refund ..."
    stored = b"".join(path.read_bytes() for path in bar.directory.glob("own.db*")).lower()
    assert b"ticket refund" in stored and b"7k2m0-xw4q1" not in stored


@pytest.mark.full
@pytest.mark.proves("S3.13")
def test_each_screen_books_to_its_own_cashier_across_restarts(tmp_path):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product;price\nBeer;5\nFries;4\n")
    publish_list(office, STAFF, "name;pin\nAnna;4711\nBen;4712\n")
    ledger, (tablet_port,) = enrol(office, "Ledger", "settlement"), free_tcp_ports(1)
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(ledger))
        gateway = stack.enter_context(start_gateway(enrol(office, "Gateway", "gateway"), port_of(service)))
        bar = Reader(enrol(office, "Bar A", "reader", "till"), stack)

        def start(tablet_key):
            bar.start(peer_option(gateway), "--screen", "0", "--tablets", f"{HOST}:{tablet_port}")
            screen = bar.program.first("screen")
            own = Page(bar, screen["port"], screen["address"].partition("#")[2], "a" * 16)
            return own, Page(bar, tablet_port, tablet_key, "a" * 16, is_tablet=True)

        pair_tablet(bar, "first")
        anna, ben = start("first")
        assert (anna.fetch("/tablets", "in"), anna.fetch("/tablets", "out 1")) == (403, 403)
        anna.do("sign in 4711")
        for command in ("order beer", "topup 20", "void", "float 50", "close"):
            assert ShiftNotice.NOBODY_SIGNED_IN in ben.do(command)["reason"], command
        ben.do("sign in 4712")
        anna.do("float 50")
        assert (anna.sell("order 2 beer"), ben.sell("order fries")) == (1000, 400)
        assert (anna.sell("same"), ben.sell("same")) == (1000, 400)
        for page, order, other in ((anna, "topup 20", ben), (ben, "refund 3", anna), (anna, "payout", ben)):
            page.do(order)
            other.do("put in 1")  # The latest TILL entry before the tap is the other cashier's.
            tap(bar)

        bar.program.kill()
        anna, ben = start("first")
        assert (anna.cashier, ben.cashier) == ("Anna", "Ben")
        for page, refund in ((anna, "void"), (ben, "back 1")):  # Each refunds a sale of the other.
            page.do(refund)
            assert page.do("cash")["event"] == "paid"
        assert ben.sell("order beer") == 500

        anna.fetch("/tablets", "out 1")
        bar.program.kill()
        pair_tablet(bar, "second")
        anna, successor = start("second")
        assert (anna.cashier, successor.cashier) == ("Anna", "")
        assert anna.sell("order fries") == 400
        report = anna.do("count 73")
        assert report["drawer"]["difference_minor"] == 0
        eventually(lambda: is_acknowledged(bar.directory))

    columns = ("top_ups_minor", "paid_out_minor", "credits_minor", "refunds_minor", "minor")
    totals = {name: [total[column] for column in columns] for name, total in report["cashiers"].items()}
    assert totals == {"Anna": [2000, 2300, 0, 400, 2000], "Ben": [0, 0, 300, 1000, 300]}
    printed = run_ok(TAPMESH, "report", bar.directory, "--z", "1").splitlines()
    assert [line.split()[-1] for line in printed if line.startswith(("Opened", "Closed"))] == ["Anna", "Anna"]
    takings = " ".join(run_ok(SETTLEMENT, "takings", "--dir", ledger).split())
    assert "Anna, Bar A 20.00 23.00 0.00 4.00 20.00 Ben, Bar A 0.00 0.00 3.00 10.00 3.00" in takings
    assert ledger_report(ledger)["balanced"]
