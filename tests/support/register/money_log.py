"""A register's money log, written entry by entry, for tests of the sales model."""

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.views.register.day import business_days
from mesh.payments.views.register.vat import net_amount
from tests.support.factory import LogWriter


def line(gross, rate=None, kind=LineKind.GOODS, product=0):
    net = None if rate is None else net_amount(gross, rate)
    return OrderLine(kind, product, -1 if gross < 0 else 1, abs(gross), 0, 0, rate, gross, net)


def cash(amount):
    return Tender(PaymentMethod.CASH, amount, b"")


def by_tap(tap, sign=1):
    return Tender(PaymentMethod.WRISTBAND, sign * tap.amount_minor, tap.tap_id)


class RegisterLog:
    def __init__(self, venue, name="Bar"):
        self.log = LogWriter(venue.device(name, Role.READER, Role.TILL))
        self.number = 0

    def sell(self, lines, *tenders, cashier=0, refunds=None, catalogue=b""):
        self.number += 1
        order = Order(catalogue, cashier, 0, 0, tuple(lines))
        sale = SaleBody(self.number, self.number.to_bytes(16), order, tenders, refunds.nonce if refunds else b"")
        self.log.append(Kind.SALE, sale.encode())
        return sale

    def supplement(self, cashier=0, **facts):
        self.log.append(Kind.SUPPLEMENT, Supplement(cashier, **facts).encode())

    def till(self, action, amount=0, cashier=0, note=""):
        self.log.append(Kind.TILL, TillBody(action, cashier, amount, note).encode())

    def count(self, amount, closing=None):
        closing = closing or self.days()[-1].closing
        self.log.append(Kind.TILL, TillBody(TillAction.CLOSE, 0, amount, closing=closing).encode())

    @property
    def entries(self):
        return [decode_entry(data) for data in self.log.entries[1:]]

    def days(self):
        return [day for day, _ in business_days(self.entries)]
