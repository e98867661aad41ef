"""Goods given away. The SALE format defines this method, so receipts can show it, but staff cannot choose it."""

from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.payments.cash import CashHandler
from reader.payments.handler import PaymentHandler


class GiftHandler(PaymentHandler):
    method = PaymentMethod.GIVEN
    command = ""
    label = _("Complimentary")
    manner = "as a gift"
    amount_text = _("{amount} as a gift")
    refund_notice = CashHandler.refund_notice
