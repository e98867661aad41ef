"""The cached reading of SALE bodies agrees with the strict decoder."""

import random

import pytest

from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import Order, SaleBody, Tender, decode_sale
from mesh.payments.views.sales.postings import sale_postings
from mesh.payments.views.sales.sale_reader import read_sale
from tests.support.register.money_log import line

INTEGERS = (1, 23, 24, 80, 255, 256, 0x4000, 0x5040, 65_536, 0x50004000)
"""Every width, and values whose encoding resembles the end of a sale that one tap paid."""


def confusing_bytes(rng, length):
    if rng.random() < 0.2:
        return bytes(length)
    data = bytes(rng.choice(b"\x00\x40\x50\x81\x83\x01\xc2") for _ in range(length))
    return (data + rng.choice((b"", b"\x40", b"\x40\x00")))[-length:] if length else b""


@pytest.mark.full
def test_read_sale_agrees_with_the_strict_decoder():
    rng = random.Random(5)
    for _ in range(5000):
        methods = rng.choices((*[PaymentMethod.WRISTBAND] * 4, *sorted(PAYMENT_METHODS)), k=rng.choice((0, 1, 1, 1, 2)))
        tenders = tuple(
            Tender(
                method,
                rng.choice((1, -1)) * rng.choice(INTEGERS[:-1]),
                confusing_bytes(rng, rng.choice((0, 15, 16, 16, 16, 20))),
            )
            for method in methods
        )
        total, extra = sum(tender.amount_minor for tender in tenders), rng.choice(INTEGERS[:-1])
        lines = (line(total - extra, rng.choice((None, 2000))), line(extra, product=rng.choice(INTEGERS)))
        order = Order(
            confusing_bytes(rng, rng.choice((0, 32))), *rng.choices((0, *INTEGERS), k=2), rng.choice((0, 2**41)), lines
        )
        about, reason = confusing_bytes(rng, rng.choice((0, 0, 16))), rng.choice((0, 0, 0, 0x4000, 0x50004000))
        body = SaleBody(rng.choice(INTEGERS), confusing_bytes(rng, 16), order, tenders, about, reason).encode()
        sale = decode_sale(body)
        taps = tuple((item.reference, item.amount_minor) for item in tenders if item.kind is PaymentMethod.WRISTBAND)
        assert read_sale(body) == (
            sale.number,
            sale.nonce,
            order.cashier,
            bool(about),
            taps,
            sale_postings(sale),
            total,
        )
