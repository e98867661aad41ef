"""A small festival of real programs, and its outside world: its guests' browsers, its bank and its auditor."""

import csv
import json
import subprocess
import sys
from contextlib import closing, contextmanager
from decimal import Decimal
from http.client import HTTPConnection
from types import SimpleNamespace
from xml.etree import ElementTree as ET

from gateway.guest_page.settings import read_page_settings
from mesh.payments.formats.access_code import access_code
from mesh.payments.service.night import open_holdings
from mesh.payments.views.wristbands.number import find_wristband
from tests.support.bank_files import pain001_schema
from tests.support.deadline import DEADLINE_S
from tests.support.guest_page import Guest, Html
from tests.support.night.commands import night
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    HOST,
    LISTEN,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Program, eventually, run_ok
from tests.support.settlement.auditor import PROGRAM

PAYOUTS = TAPMESH, "payouts"
DEBTOR = ("--name", "Riverside e.V.", "--iban", "DE02120300000000202051")


class Festival:
    def __init__(self, directory, stack):
        self.directory, self.office = directory, create_office(directory / "event")
        self.ledger, self.gate = enrol(self.office, "Ledger", "settlement"), enrol(self.office, "Gate", "gateway")
        self.till = Reader(enrol(self.office, "Till", "reader", "till"), stack)
        self.bar = Reader(enrol(self.office, "Bar", "reader", "till"), stack)
        load_bootstrap_bundle(self.office, self.gate, self.till.directory, self.bar.directory)
        service = stack.enter_context(start_settlement(self.ledger))
        self.ledger_option = f"--ledger=https://{HOST}:{port_of(service)}"
        self.peer = peer_option(stack.enter_context(start_gateway(self.gate, port_of(service))))

    def open_page(self, stack):
        stack.enter_context(start_guest_page(self))
        run_ok(TAPMESH, "venue", "edit", "--guest-page", f"http://{HOST}:{self.page_port}/", "--venue", self.office)

    def options(self):
        return "--venue", self.office, "--no-mdns", "--interface", HOST, self.peer

    def at_office(self, *words):
        return run_ok(TAPMESH, *words, *self.options())

    def payouts(self, *words):
        return json.loads(run_ok(*PAYOUTS, *words, "--json", *self.options()))

    def import_claims(self, *rows):
        path = self.directory / "claims.csv"
        path.write_text("\r\n".join(["Armband;Kontoinhaber;IBAN;BIC;Anschrift;Spende", *rows]), "cp1252")
        return run_ok(*PAYOUTS, "import", path, "--venue", self.office)

    def export(self, run_id, out, *options):
        return self.payouts("export", run_id, self.ledger_option, *DEBTOR, "--out", self.directory / out, *options)

    def close(self, reader):
        reader.request("close", "closed")

    def wait_until_complete(self):
        eventually(lambda: night(self.gate)["is_complete"])


def tap(reader, order, image):
    outcome = reader.tap(order, image)
    assert outcome["event"] == "green", outcome
    return outcome.get("wristband")


class PageClient(Guest):
    """Fills in the forms of the running guest page, and signs in with the fields in `credentials`."""

    def __init__(self, port, credentials):
        super().__init__(SimpleNamespace(credentials=lambda band: credentials))
        self._port = port

    def request(self, method, path="/", body=b""):
        with closing(HTTPConnection(HOST, self._port, timeout=DEADLINE_S)) as connection:
            connection.request(method, path, body, self.headers)
            response = connection.getresponse()
            self.page = Html(SimpleNamespace(status=response.status, body=response.read()))
        return self.page

    def sees(self, text):
        eventually(lambda: text in self.sign_in().text)


class PageVisitor(PageClient):
    """Signs in with a wristband's number and its access code."""

    def __init__(self, festival, number):
        with open_holdings(festival.gate) as holdings:
            card = find_wristband(number, holdings.views.cards.cards())
        code = access_code(read_page_settings(festival.page_settings).access_key, card)
        super().__init__(festival.page_port, {"number": number, "code": code})


@contextmanager
def start_guest_page(festival):
    """Run the page beside the festival's ledger, and set its `page_settings` and `page_port`."""
    festival.page_settings, directory = festival.office.with_name("page.json"), festival.office.with_name("page")
    run_ok(TAPMESH, "guest-page", "settings", "--venue", festival.office, "--out", festival.page_settings)
    paths = "--settings", festival.page_settings, "--ledger", festival.ledger, "--dir", directory
    with Program(TAPMESH, "guest-page", "run", *paths, *LISTEN, "--json") as page:
        festival.page_port = port_of(page)
        yield


def execute(directory):
    """Read files as a bank does. Return the account and the cents by payment id."""
    transfers = {}
    for path in directory.glob("*.xml"):
        pain001_schema().validate(path)
        for line in ET.parse(path).iterfind(".//{*}CdtTrfTxInf"):
            payment_id, account, amount = (
                line.findtext(f".//{{*}}{tag}") for tag in ("EndToEndId", "IBAN", "InstdAmt")
            )
            transfers[payment_id] = account, int(Decimal(amount) * 100)
    for path in directory.glob("*.csv"):
        for row in csv.DictReader(path.read_text("utf-8-sig").splitlines()):
            transfers[row["payment_id"].lstrip("'")] = row["account"].lstrip("'"), int(Decimal(row["amount"]) * 100)
    return transfers


def audit(festival):
    with open_holdings(festival.gate) as holdings:
        batches = [one for log_id in holdings.geneses for one in holdings.batches(log_id, 0, holdings.held_seq(log_id))]
    entries = festival.directory / "entries.hex"
    entries.write_text("".join(f"{entry.hex()}\n" for batch in batches for entry in batch.entries), "ascii")
    command = [sys.executable, PROGRAM, festival.gate / "root.pem", entries]
    return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
