"""Read-only access to the sales journals of registers (points of sale), from any device that has their logs.

Every complete replica gives the same report. Missing and invalid entries are counted, so that reports can flag them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis
from mesh.core.currency import Currency
from mesh.core.device_name import same_device_name
from mesh.core.entry import Entry
from mesh.core.kinds import SELLING, Lane
from mesh.entries.table import validation_error
from mesh.errors import LocalError, StorageError
from mesh.shell.storage.read_only import InspectedLog, StoreInspector, inspect_directory
from mesh.views.device_views import DeviceViews
from mesh.views.membership.trust import TrustView
from mesh.views.register.day import money_logs
from mesh.views.register.sales import DaySales, sales_by_day


class UnknownRegister(LocalError):
    """No register of that name is known here."""


@dataclass(frozen=True, slots=True)
class RegisterJournal:
    """A register's business days, oldest first."""

    register: DeviceCertificate
    days: tuple[DaySales, ...]
    missing: int
    """Entries that are known to exist and are not here."""
    invalid: int
    """Entries after a fork or a revocation cutoff, and entries that fail validation."""


@dataclass(frozen=True, slots=True)
class RegisterJournals:
    """Journals with the context needed to display them. `problems` lists read errors."""

    journals: tuple[RegisterJournal, ...]
    currency: Currency
    views: DeviceViews
    problems: Sequence[str]

    def product_name(self, catalogue: bytes, number: int) -> str:
        """Return a product's name in the price list that it was sold from; empty for a manually entered amount."""
        price_list = self.views.catalogue.named(catalogue.hex()) if catalogue else None
        found = None if price_list is None else price_list.product(number)
        return "" if found is None else found.name

    def cashier_name(self, number: int) -> str:
        staff = self.views.staff.current()
        return "" if staff is None else staff.name_of(number)


@dataclass(frozen=True, slots=True)
class _ReadableLog:
    """A log with a valid genesis entry."""

    inspected: InspectedLog
    genesis: Genesis

    @property
    def log_id(self) -> bytes:
        return self.inspected.log_id


def read_journals(directory: Path, name: str | None) -> RegisterJournals:
    """Read the journal of every register called `name`, or of the device in `directory` if `name` is None."""
    inspector = inspect_directory(directory)
    own = inspector.own_certificate()
    logs = inspector.logs()
    untrusted, readable = (
        inspector.untrusted_from(logs),
        [_ReadableLog(log, log.genesis) for log in logs if log.genesis is not None],
    )
    views, trust = _fold_control_logs(inspector, readable, untrusted), inspector.trust(logs, untrusted)
    document = views.venue.document()
    if document is None and inspector.problems:
        raise StorageError(
            f"{inspector.problems[0]}. If this directory is on a read-only disk, copy it to a writable one and try "
            f"again"
        )
    if document is None:
        raise LocalError(f"{directory} has no venue configuration, so the currency is unknown: sync it first")
    by_device: defaultdict[int, list[_ReadableLog]] = defaultdict(list)
    for log in readable:
        by_device[log.genesis.certificate.serial].append(log)
    sellers = {log.genesis.certificate.serial: log.genesis.certificate for log in readable}
    sellers = {serial: seller for serial, seller in sellers.items() if seller.roles & SELLING} | {own.serial: own}
    selected = [
        seller
        for seller in sellers.values()
        if (seller == own if name is None else same_device_name(seller.name, name))
    ]
    if not selected:
        known = (
            ", ".join(sorted({repr(seller.name) for seller in sellers.values() if seller.roles & SELLING})) or "none"
        )
        raise UnknownRegister(
            f"no log of a register named {name!r} is stored in {directory} (known registers: {known}). If it has made "
            "sales, they have not been replicated here yet: run this on the register itself"
        )
    journals = tuple(
        _read_journal(inspector, seller, by_device[seller.serial], trust)
        for seller in sorted(selected, key=lambda seller: seller.serial)
    )
    return RegisterJournals(journals, document.currency, views, tuple(dict.fromkeys(inspector.problems)))


def _fold_control_logs(
    inspector: StoreInspector, readable: Sequence[_ReadableLog], untrusted: Mapping[bytes, int]
) -> DeviceViews:
    """Build the views of price lists, staff and venue configuration."""
    views = DeviceViews(inspector.root)
    control = [log for log in readable if log.genesis.lane is Lane.CONTROL]
    for log in control:
        views.cards.open_log(log.log_id, log.genesis)
    for statement in inspector.revocations([log.inspected for log in control]):
        views.cards.revoke(statement)
    for log in control:
        for batch in inspector.batches(log.inspected):
            views.fold(batch, log.genesis, untrusted.get(log.log_id))
    return views


def _read_journal(
    inspector: StoreInspector, register: DeviceCertificate, logs: Sequence[_ReadableLog], trust: TrustView
) -> RegisterJournal:
    known_seq: defaultdict[bytes, int] = defaultdict(lambda: -1)
    for log in logs:
        for head in log.genesis.known_heads:
            known_seq[head.log_id] = max(known_seq[head.log_id], head.seq)
    missing = invalid = 0

    def entries() -> Iterator[Entry]:
        nonlocal missing, invalid
        for log in money_logs(logs):
            stored = _entries_by_seq(inspector, log)
            missing += max(known_seq[log.log_id], *stored, -1) + 1 - len(stored)
            for seq, entry in sorted(stored.items()):
                violation = validation_error(entry, log.genesis, inspector.root)
                if violation is None and trust.counts(log.log_id, seq, entry.id):
                    yield entry
                else:
                    invalid += 1

    days = tuple(sales_by_day(entries()))
    return RegisterJournal(register, days, missing, invalid)


def _entries_by_seq(inspector: StoreInspector, log: _ReadableLog) -> dict[int, Entry]:
    """Index a log's entries. At a fork, the branch that was stored first wins."""
    found: dict[int, Entry] = {}
    for inspected in inspector.entries(log.inspected):
        if inspected.entry is not None:
            found.setdefault(inspected.seq, inspected.entry)
    return found
