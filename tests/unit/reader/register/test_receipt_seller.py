"""Finding a receipt's seller repeats no work."""

from types import SimpleNamespace
from unittest.mock import patch

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.sale import Order, SaleBody
from mesh.payments.entries.trader import Assignment, Commission
from mesh.payments.running.device import open_device
from reader.register import receipt_issuer
from reader.register.drawer import RegisterError
from tests.support.devices.replicas import store_logs
from tests.support.register.money_log import cash
from tests.support.settlement.trader_event import BEER, TraderEvent


async def test_a_refund_scans_the_log_once_and_reuses_the_assignments(tmp_path):
    event = TraderEvent(tmp_path, "A")
    (bar,) = event.bars
    event.office.append(Kind.TRADER, Assignment(1, "Anna", Commission(), range(1, 2), frozenset({bar.serial})).encode())
    store_logs(directory := bar.device.write_directory(tmp_path / "bar"), event.office)
    async with open_device(directory) as device:
        sale = SaleBody(1, bytes(16), Order(b"", 0, 0, 0, (BEER,)), (cash(650),))
        await device.append(Lane.MONEY, Kind.SALE, sale.encode())
        device.night = SimpleNamespace(number=2)
        issuer = receipt_issuer.ReceiptIssuer(device, lambda: device.venue.document().currency, None)
        with (
            patch.object(receipt_issuer, "scan_own_entries", wraps=receipt_issuer.scan_own_entries) as scan,
            pytest.raises(RegisterError, match="for another seller"),
        ):
            await issuer.find_refundable(1)
        assert scan.call_count == 1
        assert TraderBook.of(device.views) is TraderBook.of(device.views)
