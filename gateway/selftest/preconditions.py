"""Where the four tests can be played: in a test event, at a register that has a price list and a stock.

What is missing only the event's office can make, whose keys are on another machine. So its commands are said, and
nothing is done here.
"""

from __future__ import annotations

import csv
import shlex
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from io import StringIO
from pathlib import Path
from typing import Final

from gateway.selftest.scenarios import best_stocked
from gateway.selftest.snapshot import RegisterSnapshot, take_snapshot
from gateway.settlement.audit import REBUILD_NEEDED
from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_venue_root
from mesh.core.currency import Currency
from mesh.core.device_name import same_device_name
from mesh.errors import LocalError
from mesh.shell.identity.keys import ROOT_FILE, read_certificate

_INIT_COMMAND: Final = "tapmesh venue init ./test-event --test-event --name Test --zone test --per-tap-cap 50"


class RealEvent(LocalError):
    """The directory belongs to a device of a real event."""


class LedgerNotFound(LocalError):
    """The directory has no ledger in it."""


class NotPrepared(LocalError):
    """The office has something to do before; `commands` are to be copied there, in this order."""

    def __init__(self, text: str, *commands: str) -> None:
        todo = "Type the commands above on the office's machine, then begin again"
        super().__init__(f"{text}: no test was begun. {todo}")
        self.commands = commands


@dataclass(frozen=True, slots=True)
class SelftestLedger:
    """The ledger of a test event, which its service goes on writing."""

    path: Path
    root: VenueRoot

    def snapshot(self, register: DeviceCertificate) -> RegisterSnapshot:
        """What it has of this register now."""
        with closing(self.open()) as ledger:
            return take_snapshot(ledger, register)

    def orders(self, beginning: str) -> list[str]:
        """Orders of the online shop that hold something, with ids that begin like this."""
        with closing(self.open()) as ledger:
            takers = {who for shelf in ledger.stock() for who, _ in shelf.line if isinstance(who, str)}
        return sorted(who for who in takers if who.startswith(beginning))

    def open(self) -> SqliteLedger:
        """To read only."""
        return SqliteLedger(self.path, self.root, read_only=True)


@dataclass(frozen=True, slots=True)
class RegisterUnderTest:
    """Where people sell, and what."""

    device: DeviceCertificate
    product: str
    """One that can be sold where it does not matter which; not the one with the stock, if there is another."""
    currency: Currency


def find_ledger(directory: Path) -> SelftestLedger:
    """The ledger in this directory, or :class:`RealEvent` or :class:`LedgerNotFound`."""
    no_ledger = (
        f"there is no ledger in {directory}: no test was begun. Give the directory of the settlement service, on the "
        f"machine where that runs"
    )
    if not (directory / ROOT_FILE).exists():
        raise LedgerNotFound(no_ledger)
    root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
    if not root.is_test:
        raise RealEvent(
            f"{directory} belongs to a real event, and these tests sell things that nobody buys: no test was begun. "
            f"Make an event for tests, and let your devices join it, each in a new directory: {_INIT_COMMAND}"
        )
    if not (directory / DATABASE_FILE).exists():
        raise LedgerNotFound(no_ledger)
    return SelftestLedger(directory / DATABASE_FILE, root)


def find_register(books: SelftestLedger, name: str | None) -> RegisterUnderTest:
    """The register with this name, or the first one with a stock; :class:`NotPrepared` where something is missing."""
    with closing(books.open()) as ledger:
        if not ledger.is_up_to_date:
            raise LedgerNotFound(f"no test was begun: {REBUILD_NEEDED}")
        registers = [
            bar.device
            for bar in ledger.open_bars()
            if bar.heard_ms is not None and (name is None or same_device_name(bar.device.name, name))
        ]
        if not registers:
            raise LocalError(
                f"{name or 'no register'} was{' never' if name else ''} heard of here: no test was begun. Start the "
                f"register, a gateway and this service, and see that they are linked ('tapmesh status')"
            )
        document, prices = ledger.document(), ledger.catalogue()
        if document is None or prices is None or not prices.at(registers[0].name).products:
            raise NotPrepared(
                f"no price list for {registers[0].name} has arrived here",
                *_price_commands(),
                *_delivery_commands(registers[0].name, "Lemonade"),
            )
        for register in registers:
            products = [one.name for one in prices.at(register.name).products if one.price_minor]
            last = best_stocked(take_snapshot(ledger, register))
            if products and last is not None:
                others = [product for product in products if product != last.product]
                return RegisterUnderTest(register, [*others, last.product][0], document.currency)
        wanted = prices.at(registers[0].name).products[0].name
        again = any(shelf.product == wanted for shelf in take_snapshot(ledger, registers[0]).shelves)
        raise NotPrepared(
            f"{registers[0].name} has nothing in stock that could be sold twice",
            *_delivery_commands(registers[0].name, wanted, again=again),
        )


def _price_commands() -> Iterator[str]:
    yield _csv_command("test-prices.csv", ("product", "price"), ("Beer", "6.50"), ("Lemonade", "3.20"))
    yield "tapmesh catalogue publish test-prices.csv --venue ./test-event"


def _delivery_commands(bar: str, product: str, *, again: bool = False) -> Iterator[str]:
    yield _csv_command("test-stock.csv", ("bar", "product", "number"), (bar, product, "1"))
    yield f"tapmesh stock deliver test-stock.csv --venue ./test-event{' --again' if again else ''}"


def _csv_command(name: str, *rows: Sequence[str]) -> str:
    """The command that writes a spreadsheet; people's names may have quotes in them."""
    written = StringIO()
    csv.writer(written, delimiter=";", lineterminator="\n").writerows(rows)
    return f"printf '%s\\n' {' '.join(map(shlex.quote, written.getvalue().splitlines()))} > {name}"
