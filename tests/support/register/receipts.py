"""A bar that issues receipts."""

from contextlib import asynccontextmanager
from copy import replace

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.payments.entries.receipt_print import decode_print
from mesh.payments.entries.sale import Order, SaleBody
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import FiscalCountry, make_initial_change
from reader.register import printer as driver
from reader.register.commands import Register
from reader.register.drawer import load_drawer
from reader.register.own_sales import scan_own_entries
from reader.register.print_queue import PrintQueue
from tests.support.factory import Venue
from tests.support.hardware.printer import FakePrinter, listening
from tests.support.register.money_log import cash, line
from tests.support.rules import make_config

CONFIG = make_config(event=b"2031")
FRENCH = replace(
    CONFIG,
    fiscal=FiscalCountry.FR,
    seller_name="Riverside SAS",
    seller_address="1 rue du Port, 75012 Paris",
    siret="12345678200010",
    vat_number="FR11123456782",
)


class Bar:
    def __init__(self, directory):
        self.directory = Venue().device("Bar A", Role.READER, Role.MANAGER).write_directory(directory)
        self.problems = []

    @asynccontextmanager
    async def running(self, printer=None, config=CONFIG, flags=LogFlag.RECORDS_PRINTS):
        self.printer = printer or FakePrinter()
        async with (
            open_device(self.directory) as self.device,
            listening(self.printer) as address,
            trio.open_nursery() as nursery,
        ):
            await self.device.with_pen(lambda writer: self.device.nonces.flag_money_logs(flags))
            if self.device.venue.document() is None:
                change = make_initial_change(await self.device.open_lane(Lane.CONTROL), config)
                await self.device.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)
            queue = PrintQueue(driver.Printer(address, patience_s=600))
            queue.on_error = self.problems.append
            queue.on_report_error = lambda reply, screen: self.problems.append((reply, screen))
            self.register = Register(self.device, await load_drawer(self.device), lambda: Currency("EUR", 2), queue)
            nursery.start_soon(queue.run)
            yield
            nursery.cancel_scope.cancel()

    async def sell(self, number):
        sale = SaleBody(number, number.to_bytes(16), Order(b"", 0, 0, 0, (line(650, 2000),)), (cash(650),))
        await self.device.append(Lane.MONEY, Kind.SALE, sale.encode())

    async def paper(self):
        return (await self.printer.sheet()).decode("cp858")

    async def print(self, command="print"):
        await self.register.execute(command)
        return await self.paper()

    async def prints(self):
        def read(entries):
            return [decode_print(entry.body) for entry in entries if entry.kind == Kind.PRINT][::-1]

        return await scan_own_entries(self.device, read)


@pytest.fixture
def bar(tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "_PRINTING_S", 0)
    monkeypatch.setattr(driver, "_QUIET_S", 0.01)
    return Bar(tmp_path / "bar")
