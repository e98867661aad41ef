"""Preconditions of the self-test: a test event, and a register with a price list and stock.

Prices and stock are signed on the administration host (the office), which has the keys. If either is missing, the error
lists the commands to run there.
"""

import csv
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from io import StringIO
from pathlib import Path
from typing import Final

from gateway.selftest.scenarios import best_stocked
from gateway.selftest.snapshot import RegisterSnapshot, take_snapshot
from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.store import LedgerStore
from mesh.core.certificate import DeviceCertificate, parse_venue_root
from mesh.core.device_name import same_device_name
from mesh.errors import LocalError
from mesh.payments.formats.currency import Currency
from mesh.shell.identity.keys import ROOT_FILE, read_certificate

_INIT_COMMAND: Final = "tapmesh venue init ./test-event --test-event --name Test --zone test --per-tap-cap 50"


class RealEvent(LocalError):
    """The directory belongs to a device of a real event."""


class LedgerNotFound(LocalError):
    """The directory has no ledger in it."""


class NotPrepared(LocalError):
    """Prices or stock are missing. Running `commands` in order on the administration host adds them."""

    def __init__(self, text: str, *commands: str) -> None:
        todo = "Run the commands above on the office machine, then start again"
        super().__init__(f"{text}: no test was started. {todo}")
        self.commands = commands


@dataclass(frozen=True, slots=True)
class SelftestLedger:
    """Read-only access to a test event's ledger while the settlement service runs."""

    store: LedgerStore

    def snapshot(self, register: DeviceCertificate) -> RegisterSnapshot:
        with self.store.read() as ledger:
            return take_snapshot(ledger, register)

    def orders(self, prefix: str) -> list[str]:
        """Return the ids, starting with `prefix`, of the online orders that reserve stock."""
        with self.store.read() as ledger:
            order_ids = {buyer for shelf in ledger.reports.stock() for buyer, _ in shelf.line if isinstance(buyer, str)}
        return sorted(buyer for buyer in order_ids if buyer.startswith(prefix))


@dataclass(frozen=True, slots=True)
class RegisterUnderTest:
    """The register that the operator will use."""

    device: DeviceCertificate
    product: str
    """The product for ordinary sales. If possible, not the one that the last-unit test needs."""
    currency: Currency


def find_ledger(directory: Path) -> SelftestLedger:
    """Locate the ledger in `directory`, or raise :class:`RealEvent` or :class:`LedgerNotFound`."""
    no_ledger = (
        f"there is no ledger in {directory}: no test was started. Run this on the settlement service's machine, with "
        "its directory"
    )
    if not (directory / ROOT_FILE).exists():
        raise LedgerNotFound(no_ledger)
    root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
    if not root.is_test:
        raise RealEvent(
            f"{directory} belongs to a real event, and these tests record fictitious sales: no test was started. "
            f"Create a test event and enrol your devices in it, each in a new directory: {_INIT_COMMAND}"
        )
    store = locate_ledger(directory, root)
    if not store.exists():
        raise LedgerNotFound(no_ledger)
    return SelftestLedger(store)


def find_register(database: SelftestLedger, name: str | None) -> RegisterUnderTest:
    """Select the named register or the first with stock. Raise :class:`NotPrepared` if prices or stock are missing."""
    with database.store.read() as ledger:
        if not ledger.is_up_to_date:
            raise LedgerNotFound(f"no test was started: {REBUILD_NEEDED}")
        registers = [
            bar.device
            for bar in ledger.reports.open_bars()
            if bar.heard_ms is not None and (name is None or same_device_name(bar.device.name, name))
        ]
        if not registers:
            raise LocalError(
                f"{name or 'no register'} has{' never' if name else ''} synced: no test was started. Start the "
                f"register, a gateway and this service, and check that they are connected ('tapmesh status')"
            )
        config, prices = ledger.document(), ledger.reports.catalogue()
        if config is None or prices is None or not prices.at(*config.bars.names_of(registers[0].name)).products:
            raise NotPrepared(
                f"no price list for {registers[0].name} has been received",
                *_price_commands(),
                *_delivery_commands(registers[0].name, "Lemonade"),
            )
        for register in registers:
            products = [
                product.name
                for product in prices.at(*config.bars.names_of(register.name)).products
                if product.price_minor
            ]
            shelf_to_empty = best_stocked(take_snapshot(ledger, register))
            if products and shelf_to_empty is not None:
                others = [product for product in products if product != shelf_to_empty.product]
                return RegisterUnderTest(register, [*others, shelf_to_empty.product][0], config.currency)
        wanted = prices.at(*config.bars.names_of(registers[0].name)).products[0].name
        again = any(shelf.product == wanted for shelf in take_snapshot(ledger, registers[0]).shelves)
        raise NotPrepared(
            f"{registers[0].name} has no stock, which test 3 needs",
            *_delivery_commands(registers[0].name, wanted, again=again),
        )


def _price_commands() -> Iterator[str]:
    yield _csv_command("test-prices.csv", ("product", "price"), ("Beer", "6.50"), ("Lemonade", "3.20"))
    yield "tapmesh catalogue publish test-prices.csv --venue ./test-event"


def _delivery_commands(bar: str, product: str, *, again: bool = False) -> Iterator[str]:
    yield _csv_command("test-stock.csv", ("bar", "product", "number"), (bar, product, "1"))
    yield f"tapmesh stock deliver test-stock.csv --venue ./test-event{' --again' if again else ''}"


def _csv_command(name: str, *rows: Sequence[str]) -> str:
    """Return a shell command that writes `rows` to the file `name`, quoted for both CSV and the shell."""
    buffer = StringIO()
    csv.writer(buffer, delimiter=";", lineterminator="\n").writerows(rows)
    return f"printf '%s\\n' {' '.join(map(shlex.quote, buffer.getvalue().splitlines()))} > {name}"
