"""Sales without a wristband and drawer records count as money that is on one device only."""

import pytest

from mesh.core.kinds import Kind, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import ClosingTotals, TillAction, TillBody
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk, Subtotal, sum_money_at_risk
from tests.support.factory import LogWriter, Venue

BAR = Venue().device("bar", Role.READER)
COUNT = TillBody(TillAction.CLOSE, 0, 9000, closing=ClosingTotals(1, 0, 0, 9000, 0, 0)).encode()


def sale(**paid):
    tenders = tuple(Tender(PaymentMethod[kind.upper()], amount, b"") for kind, amount in paid.items())
    return SaleBody(1, bytes(16), Order(b"", 0, 0, 0, (open_amount_line(sum(paid.values())),)), tenders).encode()


def entries(kind, *bodies):
    log = LogWriter(BAR)
    for body in bodies:
        log.append(kind, body)
    return log.entries


@pytest.mark.parametrize("split", range(5))
def test_each_tender_counts_once_and_refunds_do_not_cancel_sales(split):
    log = entries(Kind.SALE, sale(cash=500), sale(wristband=900, card=200, voucher=300), sale(cash=-500), sale())
    money = sum_money_at_risk(log[:split]) + sum_money_at_risk(log[split:])
    assert dict(money.payments) == {
        "cash_sale": Subtotal(1, 500),
        "cash_refund": Subtotal(1, 500),
        "card_sale": Subtotal(1, 200),
        "voucher_sale": Subtotal(1, 300),
        "free_sale": Subtotal(1, 0),
    }
    assert (money.has_money, money.amount_minor, money.taps) == (True, 1500, 0)
    assert money == sum_money_at_risk(log)


def test_drawer_count_must_be_delivered_but_adds_nothing_to_the_total():
    money = sum_money_at_risk(entries(Kind.TILL, COUNT))
    assert (money.has_money, money.amount_minor, money.drawer) == (True, 0, (("drawer_count", Subtotal(1, 9000)),))
    assert money.oldest_ms is not None


def test_supplement_adds_only_to_the_drawer_record_after_it():
    log = LogWriter(BAR)
    log.append(Kind.SUPPLEMENT, Supplement(0, excess_minor=5).encode())
    assert not sum_money_at_risk(log.entries).has_money
    log.append(Kind.TILL, COUNT)
    log.append(Kind.TILL, COUNT)
    assert sum_money_at_risk(log.entries).drawer == (("drawer_count", Subtotal(2, 18_005)),)


def test_sign_ins_and_malformed_bodies_are_not_money():
    assert sum_money_at_risk(entries(Kind.TILL, TillBody(TillAction.SIGN_IN, 3).encode(), b"junk")) == MoneyAtRisk(3)
    assert sum_money_at_risk(entries(Kind.SALE, b"junk")) == MoneyAtRisk(2)
