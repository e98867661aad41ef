"""What the settlement service holds of registers' sales and price lists, read as it grows.

The ledger is opened to look at it, for some milliseconds each time, so the service never waits. Entries are read once;
what was declared already is not read at all.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import apsw

from gateway.fiscal.ordering import MoneyLog, order_sales
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.records import OPEN_PRODUCT
from gateway.settlement.database import DATABASE_FILE, open_read_only, select
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.catalogue import Catalogue, decode_catalogue
from mesh.entries.sale import SaleBody, decode_sale
from mesh.errors import PeerError

_LOGS: Final = "SELECT number, log_id, genesis, entries, changed FROM log WHERE changed > ? ORDER BY changed"
_ENTRIES: Final = "SELECT data FROM entry WHERE log = ? AND seq > ? ORDER BY seq, id"
_NEWEST: Final = "SELECT data FROM entry WHERE log = ? ORDER BY seq DESC LIMIT 1"


@dataclass(frozen=True, slots=True)
class LedgerSale:
    """One that was signed, and by whom."""

    serial: int
    entry: Entry
    body: SaleBody


@dataclass(frozen=True, slots=True)
class PendingSales:
    """What a register's system is still to be told, in order, and the logs of which a part has not come."""

    sales: tuple[LedgerSale, ...]
    missing: frozenset[bytes]


@dataclass(slots=True)
class _LogCursor:
    number: int
    genesis: Genesis
    entries: int = 0
    done_seq: int = 0
    """Up to here nothing is left to declare."""
    done_entries: int = 1
    """Entries up to there, with the genesis. Where there are more of them now, the log forked."""


@dataclass(slots=True)
class RegisterLogs:
    """All devices that were enrolled under one name."""

    name: str
    logs: dict[bytes, _LogCursor] = field(default_factory=dict)
    has_new_entries: bool = True
    """Something came since :meth:`LedgerSalesSource.waiting` was asked."""
    newest_ms: int = 0
    """The time of its newest entry, by its own clock."""
    received_ms: int = 0
    """When that came here, by ours."""


class LedgerSalesSource:
    """One ledger. For one thread at a time; methods may block on the disk."""

    def __init__(self, directory: Path, root: VenueRoot, now_ms: Callable[[], int]) -> None:
        self._path, self._root, self._now_ms = directory / DATABASE_FILE, root, now_ms
        self._changed = 0
        self.registers: dict[str, RegisterLogs] = {}
        """By name: every device that may sell and has written something."""
        self.abandoned_logs: frozenset[bytes] = frozenset()
        """Logs of which nothing more will come, because people said so."""
        self._lists: list[tuple[int, Catalogue]] = []
        self._managers: dict[int, int] = {}

    def refresh(self) -> set[str]:
        """Take in what is new; returns the names of the registers that it is about."""
        if not self._path.exists():
            return set()
        heard = set[str]()
        with closing(self._open()) as db:
            for number, log_id, genesis, entries, changed in select(db, _LOGS, (self._changed,)):
                self._changed = changed
                read = parse_genesis(genesis, self._root)
                if read.lane is Lane.MONEY and read.certificate.roles & SELLING:
                    register = self.registers.setdefault(read.certificate.name, RegisterLogs(read.certificate.name))
                    log = register.logs.setdefault(log_id, _LogCursor(number, read))
                    if log.entries != entries:
                        log.entries, register.has_new_entries = entries, True
                        register.newest_ms = decode_entry(select(db, _NEWEST, (number,))[0][0]).time_ms
                        register.received_ms = self._now_ms()
                        heard.add(register.name)
                elif read.lane is Lane.CONTROL and Role.MANAGER in read.certificate.roles:
                    self._read_price_lists(db, number)
        return heard

    def has_new_entries(self, register: str) -> bool:
        """Whether something came since :meth:`waiting` was asked."""
        return register in self.registers and self.registers[register].has_new_entries

    def register_ms(self, register: str) -> int:
        """What the register's clock shows now, as far as its newest entry tells."""
        found = self.registers.get(register)
        return 0 if found is None else found.newest_ms + max(0, self._now_ms() - found.received_ms)

    def waiting(self, name: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales:
        """The sales of a register that are not among `sent`, by nonce, up to the first that may have one missing."""
        if name not in self.registers:
            return PendingSales((), frozenset())
        register = self.registers[name]
        register.has_new_entries = False
        by_device: defaultdict[int, list[MoneyLog]] = defaultdict(list)
        with closing(self._open()) as db:
            for log in register.logs.values():
                ((held,),) = select(db, "SELECT entries FROM log WHERE number = ?", (log.number,))
                found = select(db, _ENTRIES, (log.number, log.done_seq))
                if log.done_seq and held != log.done_entries + len(found):
                    log.done_seq, log.done_entries = 0, 1
                    found = select(db, _ENTRIES, (log.number, 0))
                log.entries = held
                entries = [decode_entry(data) for (data,) in found]
                by_device[log.genesis.certificate.serial].append(MoneyLog(log.genesis, entries, log.done_seq))
        sales, missing = list[LedgerSale](), set[bytes]()
        # A device that was enrolled anew under the name counts its receipts from 1 again.
        for serial, logs in sorted(by_device.items()):
            last = max((one.receipt for one in sent.values() if one.serial == serial), default=0)
            ordered = order_sales(logs, self.abandoned_logs, last)
            new = [LedgerSale(serial, *one) for one in ordered.sales if one[1].nonce not in sent]
            sales += new
            missing |= ordered.missing
            for one in logs:
                _advance_cursor(register.logs[one.log_id], one.entries, sent)
        return PendingSales(tuple(sales), frozenset(missing))

    def sale(self, sent: ProcessedSale) -> SaleBody | None:
        """A sale of before, as it was signed."""
        logs = (register.logs.get(sent.log_id) for register in self.registers.values())
        log = next((one for one in logs if one is not None), None)
        if log is None:
            return None
        with closing(self._open()) as db:
            query = "SELECT data FROM entry WHERE log = ? AND seq = ? ORDER BY id"
            entries = [decode_entry(data) for (data,) in select(db, query, (log.number, sent.seq))]
        bodies = (decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE)
        return next((body for body in bodies if body.nonce == sent.nonce), None)

    def prices(self, sale: LedgerSale) -> Catalogue | None:
        """The list that a sale names. Where it names none: the one that held then, or the first with typed amounts."""
        named = sale.body.order.catalogue
        if named:
            return next((one for _, one in self._lists if one.digest == named), None)
        before = [one for at_ms, one in reversed(self._lists) if at_ms <= sale.entry.time_ms]
        later = [one for at_ms, one in self._lists if at_ms > sale.entry.time_ms]
        return next((one for one in (*before, *later) if _has_open_product(one)), None)

    def _read_price_lists(self, db: apsw.Connection, number: int) -> None:
        for (data,) in select(db, _ENTRIES, (number, self._managers.get(number, 0))):
            entry = decode_entry(data)
            self._managers[number] = entry.seq
            if entry.kind == Kind.CATALOGUE:
                with suppress(PeerError):
                    self._lists.append((entry.time_ms, decode_catalogue(entry.body)))
        self._lists.sort(key=lambda one: one[0])

    def _open(self) -> apsw.Connection:
        return open_read_only(self._path, self._root.venue_id)


def _advance_cursor(log: _LogCursor, entries: Sequence[Entry], sent: Container[bytes]) -> None:
    """What stands before the first sale that is not declared. A log that forked is read whole each time."""
    if len({entry.seq for entry in entries}) < len(entries):
        return
    for entry in entries:
        if entry.kind == Kind.SALE:
            with suppress(PeerError):
                if decode_sale(entry.body).nonce not in sent:
                    return
        log.done_seq, log.done_entries = entry.seq, log.done_entries + 1


def _has_open_product(prices: Catalogue) -> bool:
    return any(one.name.casefold() == OPEN_PRODUCT.casefold() for one in prices.products)
