"""Cut-off bars reach the ledger through phones: Chromium, real programs in namespaces, nginx and PostgreSQL."""

import base64
import hashlib
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from mesh.payments.service.status_socket import live_status
from tests.support.couriers.phones import Phone, present, start_reader, until_headline
from tests.support.network.nginx import start_nginx
from tests.support.processes.commands import GATEWAY, VENUE
from tests.support.processes.deployment import create_office, enrol, ledger_report, load_bootstrap_bundle, use_database
from tests.support.processes.programs import eventually, run_ok
from tests.support.processes.readers import clone, enrol_bar
from tests.support.settlement.postgres import postgres

SERVER = "203.0.113.1"
"""Only in the test's namespaces. Browsers treat private addresses differently."""


class Festival:
    """A server, and lone bars with an offline ceiling of 20.00 whose only network is their own access point."""

    def __init__(self, lan, programs, directory, require_program):
        self.lan = lan
        self.phones = {}
        self.programs = programs
        self.directory = directory
        self.chromium = require_program("chromium")
        self.server = lan.host("server", "internet")
        self.server.take_address(SERVER)
        with self.server.namespace.entered():
            port = start_nginx(programs, require_program("nginx"), directory / "nginx", host=SERVER)
        self.office = create_office(directory / "office", "--zone=south", "--zone=server")
        run_ok(VENUE, "limits", "--venue", self.office, "--ceiling", "20")
        run_ok(VENUE, "edit", "--venue", self.office, "--phone-uplink", f"{SERVER}:{port}")
        self.ledger = enrol(self.office, "Server", "gateway", "settlement")
        use_database(self.ledger, programs.enter_context(postgres(require_program)).address())
        gateway = self.server.program(GATEWAY, "run", "--dir", self.ledger, "--zone=server", "--json", "--until-eof")
        programs.enter_context(gateway).until("phone_uplink")

    def open_bar(self, zone):
        bar = enrol_bar(self.office, self.lan.host(f"bar {zone}", zone), self.directory, self.programs)
        bar.host.take_address("192.168.84.1")
        start_reader(bar, "--zone", zone)
        return bar

    def add_phone(self, zone):
        """Return a phone on a bar's Wi-Fi. Its second interface, for mobile data, is off."""
        host = self.lan.host(f"phone {zone}", zone)
        host.take_address("192.168.84.20")
        self.lan.core.ip(f"link add cell{host.number} master internet type veth peer mobile netns {host.namespace.pid}")
        host.namespace.ip(f"address add 203.0.113.{host.number}/24 dev mobile", "link set mobile addrgenmode none up")
        trust = f"--ignore-certificate-errors-spki-list={key_hash(self.directory / 'nginx/tls.pem')}"
        phone = Phone(host, self.lan, self.chromium, self.directory / f"profile-{zone}", options=(trust,))
        self.programs.callback(phone.kill)
        self.phones[zone] = phone
        return phone

    def switch_mobile_data(self, phone, *, on):
        self.lan.core.ip(f"link set cell{phone.host.number} {'up' if on else 'down'}")

    def open_page_with_both_networks(self, zone):
        phone = self.add_phone(zone)
        self.switch_mobile_data(phone, on=True)
        page = phone.open()
        page.watch_errors()
        return page

    def has_been_contacted(self):
        """Even an attempt to connect would put a phone into the server's ARP table."""
        return bool(subprocess.check_output([*self.server.namespace.inside, "ip", "-4", "neighbour"]))

    def settled_sales_minor(self):
        return ledger_report(self.ledger)["sales_minor"]


def key_hash(path):
    key = x509.load_pem_x509_certificate(path.read_bytes()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    return base64.b64encode(digest).decode()


def is_acknowledged(bar):
    logs = live_status(bar.directory)["own"]["logs"]
    return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")


def until_carrying_sales(page):
    page.until("visit.isSynced && [...carried.values()].some((chunk) => chunk.open && chunk.minor)")


@pytest.fixture
def festival(place, programs, tmp_path, require_program):
    return Festival(place, programs, tmp_path, require_program)


@pytest.mark.full
def test_phones_with_both_networks_connect_their_bars(festival, tmp_path):
    north = festival.open_bar("north")
    south = festival.open_bar("south")
    guest = tmp_path / "guest"
    original = tmp_path / "original"
    assert present(north, guest, "topup 100.00", "sale 30.00")["reason"] == "check_unanswered"
    assert present(north, original, "topup 10.00")["event"] == "green"
    copy = clone(original, tmp_path / "copy")
    assert present(north, original, "sale 4.00")["event"] == "green"
    assert present(south, copy, "sale 3.00")["event"] == "green"

    # No connection is opened before consent.
    north_page = festival.open_page_with_both_networks("north")
    until_carrying_sales(north_page)
    assert not festival.has_been_contacted()

    north_page.touch("#uplink-yes")
    eventually(lambda: is_acknowledged(north))
    assert festival.settled_sales_minor() == 4_00
    assert festival.has_been_contacted()

    # The guest above the ceiling pays after an online check.
    until_headline(north_page, "CONNECTED")
    assert present(north, guest, "sale 30.00").get("balance_minor") == 70_00

    # Nobody walks, and both bars learn of the clone.
    south_page = festival.open_page_with_both_networks("south")
    south_page.touch("#uplink-yes")
    for bar, wristband in ((north, original), (south, copy)):
        bar.running.first("conflict")
        assert present(bar, wristband, "sale 1.00")["reason"] == "held"

    enrol(festival.office, "Stolen till", "till")
    run_ok(VENUE, "revoke", "Stolen till", "--venue", festival.office, "--out", tmp_path / "revocation")
    load_bootstrap_bundle(festival.office, festival.ledger)
    for bar in (north, south):
        bar.running.first("revoked")

    # The revocation has replaced the chunks' key.
    assert present(south, guest, "sale 2.00")["event"] == "green"
    eventually(lambda: is_acknowledged(north) and is_acknowledged(south))
    assert festival.settled_sales_minor() == 39_00

    # A mistyped address does not cut off the bars that receive it.
    run_ok(VENUE, "edit", "--venue", festival.office, "--phone-uplink", f"{SERVER}:1")
    load_bootstrap_bundle(festival.office, festival.ledger)
    north_page.until("mobileData.address.includes(':1/') && usesFallback && isRelaying()")

    # The signal fails while the bar still counts as connected, so the phone has to carry the next sale.
    festival.switch_mobile_data(festival.phones["north"], on=False)
    assert present(north, guest, "sale 1.00")["event"] == "green"
    north_page.until("!here?.forwards && total(undeliveredSales()) === 100")
    festival.switch_mobile_data(festival.phones["north"], on=True)
    eventually(lambda: is_acknowledged(north))
    assert north_page.errors() == south_page.errors() == []


@pytest.mark.full
def test_phone_with_one_network_at_a_time_delivers_on_leaving_the_wifi(festival, tmp_path):
    bar = festival.open_bar("north")
    assert present(bar, tmp_path / "guest", "topup 10.00", "sale 4.00")["event"] == "green"
    phone = festival.add_phone("north")
    page = phone.open()
    page.watch_errors()
    page.touch("#uplink-yes")
    until_carrying_sales(page)
    until_headline(page, "LEAVE THIS WI-FI")

    phone.walk()
    festival.switch_mobile_data(phone, on=True)
    page.until("![...carried.values()].some((chunk) => chunk.open)")
    assert festival.settled_sales_minor() == 4_00
    assert not is_acknowledged(bar)

    festival.switch_mobile_data(phone, on=False)
    phone.walk("north")
    eventually(lambda: is_acknowledged(bar))
    assert page.errors() == []
