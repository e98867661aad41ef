"""A register whose sales a gateway process delivers to a backend."""

from collections import Counter

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Tender
from tests.support.backends.example_receiver import Bar
from tests.support.backends.sale_events import VOUCHER, sale_body
from tests.support.factory import Wristband
from tests.support.processes.nodes import LOOPBACK, own_venue
from tests.support.processes.programs import eventually

OTHER_METHODS = {PaymentMethod.CASH: b"", PaymentMethod.CARD: b"approved", PaymentMethod.VOUCHER: VOUCHER}


class Register(Bar):
    receipts = 0

    def sell_beers(self, rounds):
        """In each round, sell three beers for 2.00 by wristband and 4.00 in cash, by card and by voucher."""
        band = Wristband(self.venue, self.receipts)
        entries = [(Kind.TAP, self._tap(band, Operation.ISSUE, 600 * rounds).encode())]
        for method, reference in [*OTHER_METHODS.items()] * rounds:
            self.receipts += 1
            tap = self._tap(band, Operation.SALE, 200)
            tenders = [Tender(PaymentMethod.WRISTBAND, 200, tap.tap_id), Tender(method, 400, reference)]
            entries += [(Kind.TAP, tap.encode()), (Kind.SALE, sale_body(self.receipts, tenders=tenders).encode())]
        self.append(*entries)
        self.expected += Counter(cash=600 * rounds, sales=600 * rounds)


@pytest.fixture
def register(tmp_path):
    register = Register(own_venue(), tmp_path)
    register.open_event()
    return register


def until_delivered(program):
    eventually(lambda: program.request("status", "status")["remaining"] == 0)


def options(register):
    return "--dir", register.directory, "--zone", "north", "--no-mdns", "--json", *LOOPBACK
