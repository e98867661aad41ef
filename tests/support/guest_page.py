"""An event with a real office and ledger, its guest page, and a guest's browser without JavaScript."""

import threading
from contextlib import ExitStack, closing, contextmanager
from html.parser import HTMLParser
from ipaddress import ip_network
from urllib.parse import urlencode

import trio

from gateway.guest_page.server import GuestServer, open_site
from gateway.guest_page.settings import Organiser, make_settings
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import KnownHead, encode_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.office.payouts.guest_page import claim_key
from mesh.office.state import load_office
from mesh.office.venue import create_venue
from mesh.payments.entries.bank_payout import (
    BankPayout,
    PayoutMethod,
    PayoutRef,
    PayoutRelease,
    PayoutReversal,
    ReversalReason,
)
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender, derive_tap_id
from mesh.payments.formats.access_code import access_code
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.web.http import Request
from tests.support.deadline import DEADLINE_S
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config
from tests.support.settlement.stores import SqliteLedgers

IBAN, OTHER_IBAN = "DE89370400440532013000", "FR1420041010050500013M02606"
BEER, FISH = Product(1, "Beer 0.4", "", 450, None), Product(2, "Fish & chips", "", 400, None)
PRICES = Catalogue((BEER, FISH)).encode()
ORGANISER = Organiser("help@example.org", "https://example.org/privacy", "Europe/Berlin")
PROXIES = [ip_network("127.0.0.1")]


class OfficeVenue(Venue):
    """Enrols devices in memory with the root key of a real office."""

    def __init__(self, authority):
        self.name, self._key, self.root, self._serial = "Riverside", authority.key, authority.root, 1


def create_office(directory):
    """Create an event, and return its directory and the settings for its page."""
    trio.run(create_venue, directory, "office", make_config(zones=("main",)))
    return directory, make_settings(trio.run(load_office, directory), ORGANISER)


class GuestEvent(ExitStack):
    """A till has put EUR 50.00 on `band`, which has spent 13.00 at the Forest bar. `office` is only read."""

    def __init__(self, directory, office, ledgers=None):
        super().__init__()
        self.directory, (self.office, self.settings) = directory, office
        self.authority = open_authority(self.office / AUTHORITY_DIRECTORY)
        self.venue, self.logs, self.reports = OfficeVenue(self.authority), [], []
        self.manager = self.open(self.venue.device("Manager", Role.MANAGER), Lane.CONTROL)
        self.manager.append(Kind.CATALOGUE, PRICES)
        self.till = self.open(self.venue.device("Entrance", Role.TILL))
        self.bar = self.open(self.venue.device("Forest bar", Role.READER))
        self.bar.time_ms += 3_600_000
        self.manager.time_ms += 48 * 3_600_000
        self.band = self.issue(1, 5000)
        self.order(self.band, (BEER, 2), (FISH, 1))
        (directory / "ledger").mkdir()
        self.ledger = self.enter_context((ledgers or SqliteLedgers()).open(directory / "ledger", self.venue.root))
        self.ledger_address = getattr(ledgers, "address", str(directory / "ledger"))
        with closing(BatchStore(self.office / MANAGER_DIRECTORY / OWN_FILE, Durability.PROCESS, read_only=True)) as own:
            runs = [(log.log_id, entries) for log in own.logs() for entries in own.runs(log.log_id)]
        self.ledger.accept([OfferedBatch(log_id, len(entries), encode_batch(entries)) for log_id, entries in runs])
        stored = (decode_entry(data) for _, entries in runs for data in entries)
        self._changes = [entry.body for entry in stored if entry.kind == Kind.VENUE_CHANGE]
        self.site = None
        self.upload()

    def use_rules(self, rules):
        if rules != RULES_LATEST:
            change = make_change(self._changes, self.manager.log_id, ConfigEdit(rules=rules))
            self.manager.append(Kind.VENUE_CHANGE, change)

    def open_page(self):
        """Open the page in this process, with a clock that stands still between the night and the payouts."""
        self.site = self.enter_context(open_site(self.settings, self.ledger_address, self.directory / "page"))
        self.seconds = 0
        self.site.monotonic_s = lambda: self.seconds
        self.site.now_ms = lambda: self.bar.time_ms + 3_600_000
        self.server = GuestServer(self.site, PROXIES, self.reports.append)
        return self

    def open(self, device, lane=Lane.MONEY):
        known = [log for log in self.logs if log.device is device]
        self.logs.append(LogWriter(device, lane, number=len(self.logs), known=known))
        return self.logs[-1]

    def issue(self, number, amount_minor):
        band = Wristband(self.venue, number)
        band.issue(self.till, amount_minor)
        return band

    def order(self, band, *items, paid_first=()):
        """`paid_first` has the wristband and amount of each earlier payment. `band` pays the rest."""
        lines = tuple(
            OrderLine(LineKind.GOODS, one.number, count, one.price_minor, 0, 0, None, count * one.price_minor, None)
            for one, count in items
        )
        order = Order(decode_catalogue(PRICES).digest, 0, 0, self.bar.time_ms, lines)
        nonce, total = self.bar.head_id[:16], sum(line.gross_minor for line in lines)
        payments = [*paid_first, (band, total - sum(amount for _, amount in paid_first))]
        taps = [
            payer.tap(self.bar, Operation.SALE, amount, tap_id=derive_tap_id(nonce, order, index))
            for index, (payer, amount) in enumerate(payments)
        ]
        tenders = tuple(Tender(PaymentMethod.WRISTBAND, tap.amount_minor, tap.tap_id) for tap in taps)
        self.bar.append(Kind.SALE, SaleBody(self.bar.head_seq, nonce, order, tenders).encode())
        return taps[-1]

    def close_night(self):
        for log in [log for log in self.logs if log in {self.till, self.bar}]:
            body = CloseBody(True, (KnownHead(log.log_id, log.head_seq, log.head_id),), was_selling=True, seen=b"")
            self.open(log.device, Lane.CONTROL).append(Kind.CLOSE, body.encode())
        self.upload()

    def upload(self, *, without=(), refresh=True):
        batches = [OfferedBatch(*batch) for log in self.logs if log not in without for batch in log.runs()]
        results = self.ledger.accept(batches)
        assert all(result.code is BatchStatus.ACCEPTED and not result.set_aside for result in results), results
        if self.site is not None and refresh:
            self.site.ledger.refresh()

    def pay(self, claim, amount_minor):
        """Sign a payout for a claim, and return a reference to it."""
        method = PayoutMethod.DONATION if claim.payee is None else PayoutMethod.TRANSFER
        body = BankPayout(bytes(16), claim.id, claim.wristband, amount_minor, method, bytes(32))
        self._sign(Kind.BANK_PAYOUT, body)
        return PayoutRef(claim.wristband, self.manager.head_id[:16])

    def release(self, payout):
        self._sign(Kind.PAYOUT_RELEASE, PayoutRelease(bytes(16), self.manager.time_ms, b"", bytes(32), 1, (payout,)))

    def reverse(self, payout, reason=ReversalReason.RETURNED):
        self._sign(Kind.PAYOUT_REVERSAL, PayoutReversal(*payout, reason))

    def _sign(self, kind, body):
        self.manager.append(kind, body.encode())
        self.upload()

    def credentials(self, band=None):
        card = (band or self.band).card
        return {"number": wristband_number(card), "code": access_code(self.settings.access_key, card)}

    def claims(self):
        """Open the stored claims as the office does."""
        key = claim_key(self.authority)
        return [key.open(sealed) for _, _, sealed in self.site.store.sealed_after(0, 1000)]


class Html(HTMLParser):
    """A response's visible text, and the values of the inputs of each form."""

    def __init__(self, response):
        super().__init__()
        self.response, self.status, self.forms, self._parts = response, response.status, {}, []
        self.feed(response.body.decode())
        self.text = " ".join("".join(self._parts).split())

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        if tag == "form":
            self._form = self.forms[attributes["id"]] = {}
        elif tag == "input":
            self._form[attributes["name"]] = attributes.get("value", "")

    def handle_data(self, data):
        self._parts.append(data)


class Guest:
    """Keeps a cookie and fills in forms, without a network."""

    def __init__(self, event, peer="192.0.2.1", **headers):
        self._event, self._peer = event, peer
        self.headers = {name.replace("_", "-"): value for name, value in headers.items()}

    def request(self, method, path="/", body=b"", **query):
        response = trio.run(self._event.server.handle, Request(method, path, query, body, self.headers), self._peer)
        if "set-cookie" in response.headers:
            self.headers["cookie"] = response.headers["set-cookie"].partition(";")[0]
        self.page = Html(response)
        return self.page

    def post(self, fields):
        return self.request("POST", body=urlencode(fields).encode())

    def sign_in(self, band=None):
        return self.post(self._event.credentials(band))

    def submit(self, form, **fields):
        return self.post(self.page.forms[form] | fields)

    def claim(self, account=IBAN, name="Jörg Müßig", **more):
        self.sign_in()
        self.submit("claim", name=name, account=account, **more)
        return self.submit("confirm", step="confirm")


@contextmanager
def serving(server):
    """Run a `GuestServer` on loopback in a thread, and yield its address. Do not use its site meanwhile."""
    started, running = threading.Event(), {}

    async def serve():
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        with trio.CancelScope() as scope:
            running.update(port=listeners[0].socket.getsockname()[1], scope=scope)
            running["token"] = trio.lowlevel.current_trio_token()
            started.set()
            await server.serve(listeners)

    thread = threading.Thread(target=trio.run, args=(serve,), daemon=True)
    thread.start()
    assert started.wait(DEADLINE_S)
    try:
        yield f"http://127.0.0.1:{running['port']}/"
    finally:
        running["token"].run_sync_soon(running["scope"].cancel)
        thread.join(DEADLINE_S)
