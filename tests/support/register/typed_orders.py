"""Typed orders and refunds against a published price list, without a register."""

from mesh.core.kinds import Role
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, Tender, decode_sale
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from reader.register.own_sales import SaleHistory
from reader.register.refund_selection import RefundRequest, build_refund
from reader.screen.command_parser import normalise_command, parse_command
from tests.support.factory import Venue

EUR = Currency("EUR", 2)
_VENUE = Venue()


def order(typed, *products, is_fiscal=False):
    """Return the priced order of the command `order TYPED`."""
    prices = DeviceViews(_VENUE.root).catalogue
    if products:
        prices.fold(bytes(16), 1, bytes(32), frozenset({Role.MANAGER}), Catalogue(products).encode())
    return parse_command(f"order {typed}", EUR, prices, 720, is_fiscal=is_fiscal).products


def sold(priced):
    """Return the history of an order that was paid in cash."""
    sale = SaleBody(1, bytes(16), priced.to_order(1000), (Tender(PaymentMethod.CASH, priced.total_minor, b""),))
    return SaleHistory(decode_sale(sale.encode()), [], {})


def refund(history, selection, *products):
    """Return the refund order of the command `back 1 SELECTION`."""
    names = {product.number: product.name for product in products}
    request = RefundRequest("1", normalise_command(selection), b"\1" * 16, 0, 5000, EUR)
    return build_refund(history, request, lambda line: names.get(line.product, ""))
