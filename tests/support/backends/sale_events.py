"""Logs with sales, and the events that backends receive for them, from a real local ledger without a network."""

import tempfile
from contextlib import closing
from pathlib import Path

from gateway.backends.local_ledger import LOCAL_LEDGER_FILE, open_local_ledger
from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.addresses import sales_key
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.entries.staff import Cashier, StaffList, decode_staff
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.factory import NOON_MS, LogWriter, Venue
from tests.support.rules import make_config

TAPS = "shop"
SALES = sales_key(TAPS)
PRICES = Catalogue((Product(1, "Beer", "", 600, 2000), Product(2, "Cup", "", 200, None))).encode()
BEER = OrderLine(LineKind.GOODS, 1, 1, 600, 0, 0, 2000, 600, 500)
VOUCHER = b"65000482930165295926"


class Evening:
    """A venue whose configuration, price list and staff list are in separate logs, so that each can arrive alone."""

    def __init__(self):
        self.venue = Venue("Sales")
        self.root, self._replaces = self.venue.root, ()
        self.logs = [LogWriter(self.venue.device(f"office {n}", Role.MANAGER), Lane.CONTROL) for n in range(3)]
        self.config, self.prices, self.staff = self.logs
        fields = make_config(event=b"2031")
        self.config.append(Kind.VENUE_CHANGE, make_initial_change(self.config.log_id, fields))
        self.prices.append(Kind.CATALOGUE, PRICES)
        self.publish_staff(self.staff, {1: "Ana", 2: "Ben"})
        self._device = self.venue.device("Bar A", Role.READER, Role.TILL)

    def publish_staff(self, log, names):
        """Publish a list that replaces the previous one."""
        body = StaffList(bytes(16), tuple(Cashier(*row, bytes(16)) for row in names.items()), self._replaces).encode()
        self._replaces = (decode_staff(body).digest,)
        log.append(Kind.STAFF, body)

    def register(self, *earlier):
        """Return the money log that the register opens after the `earlier` ones."""
        return LogWriter(self._device, number=len(earlier), known=earlier)


def sale_body(number, lines=(BEER,), tenders=None, *, cashier=1, about=b""):
    """Return a sale whose nonce is its receipt number. By default it is paid in cash."""
    tenders = tenders or [Tender(PaymentMethod.CASH, sum(line.gross_minor for line in lines), b"")]
    order = Order(decode_catalogue(PRICES).digest, cashier, 0, NOON_MS, tuple(lines))
    return SaleBody(number, number.to_bytes(16), order, tuple(tenders), about)


def sell(log, *arguments, **options):
    """Append a :func:`sale_body`, and return its nonce."""
    sale = sale_body(*arguments, **options)
    log.append(Kind.SALE, sale.encode())
    return sale.nonce


def sign_in(log, cashier):
    log.append(Kind.TILL, TillBody(TillAction.SIGN_IN, cashier).encode())


def runs(*logs):
    return [batch for log in logs for batch in log.runs()]


def post(ledger, batches):
    """Post (log id, count, blob) batches, and bring the outbox of sales up to date."""
    results = ledger.accept([OfferedBatch(*batch) for batch in batches])
    assert all(result.code is BatchStatus.ACCEPTED for result in results), results
    while ledger.sales.update(64):
        pass


def drain(ledger, key):
    """Mark everything that is queued under `key` as delivered, and return it as JSON objects."""
    events = []
    while (page := ledger.next_page(key, 1000)).events:
        events += [event.to_json() for event in page.events]
        ledger.mark_delivered(key, page)
    return events


def backend_events(root, batches):
    """Return the tap events and the sale events. The batches must include the venue configuration."""
    with (
        tempfile.TemporaryDirectory() as directory,
        closing(open_local_ledger(Path(directory, LOCAL_LEDGER_FILE), root)) as ledger,
    ):
        post(ledger, batches)
        return drain(ledger, TAPS), drain(ledger, SALES)
