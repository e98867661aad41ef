"""Read-only access to the sales journals of registers (points of sale), from any device that has their logs.

Every complete replica gives the same report. Missing and invalid entries are counted, so that reports can flag them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Fields, Genesis
from mesh.core.currency import Currency
from mesh.core.device_name import same_device_name
from mesh.core.entry import Entry
from mesh.core.kinds import SELLING, Lane, Role
from mesh.entries.table import validation_error
from mesh.entries.till import ClosingTotals
from mesh.errors import LocalError, StorageError
from mesh.shell.storage.read_only import InspectedLog, StoreInspector, TrustEvidence, inspect_directory
from mesh.views.device_views import DeviceViews
from mesh.views.lists.staff import cashier_names
from mesh.views.membership.trust import TrustView
from mesh.views.register.day import BusinessDay, days_of_shifts
from mesh.views.register.predecessors import PerpetualTotals, carried_totals, latest_totals, predecessor_logs
from mesh.views.register.sales import ProductNameLookup, SalesGroup, group_postings, product_names
from mesh.views.sales.journal import Journal, fields_of, post_shifts
from mesh.views.sales.log_order import money_logs
from mesh.views.sales.totals import SalesTotal, group_by_hour, tally

_SEARCHED_ENTRIES_MAX: Final = 20_000


class UnknownRegister(LocalError):
    """No register of that name is known here."""


@dataclass(frozen=True, slots=True)
class ReportedDay:
    """A business day with its computed totals, its signed totals (None while it is open) and its receipt lines."""

    day: BusinessDay
    signed: ClosingTotals | None
    lines: dict[SalesGroup, SalesTotal]

    @property
    def ties_out(self) -> bool:
        return self.day.ties_out(self.signed)


@dataclass(frozen=True, slots=True)
class RegisterJournal:
    """A register's business days, oldest first."""

    register: DeviceCertificate
    days: tuple[ReportedDay, ...]
    missing: int
    """Entries that are known to exist and are not here."""
    invalid: int
    """Entries after a fork or a revocation cutoff, and entries that fail validation."""
    carried: PerpetualTotals | None = None
    """The totals of earlier registers with its name; None for the first."""


@dataclass(frozen=True, slots=True)
class RegisterJournals:
    """Journals with the context needed to display them. `problems` lists read errors."""

    journals: tuple[RegisterJournal, ...]
    currency: Currency
    cashiers: dict[int, str]
    """The names of current and former cashiers by number."""
    problems: Sequence[str]


@dataclass(frozen=True, slots=True)
class _ReadableLog:
    """A log with a valid genesis entry."""

    inspected: InspectedLog
    genesis: Genesis

    @property
    def log_id(self) -> bytes:
        return self.inspected.log_id


def read_journals(directory: Path, name: str | None, hour_of: Callable[[int], str] = str) -> RegisterJournals:
    """Read the journal of every register called `name`, or of the device in `directory` if `name` is None.

    `hour_of` formats Unix time in milliseconds as a date and hour. Money logs under other names are not read.
    """
    inspector = inspect_directory(directory)
    own = inspector.own_certificate()
    readable = [_ReadableLog(log, log.genesis) for log in inspector.logs(measure=False) if log.genesis is not None]
    registers = _select_registers(readable, own, name, directory)
    evidence = inspector.trust_evidence([log.inspected for log in readable if not _is_bulk_acknowledgements(log)])
    views = _fold_manager_logs(inspector, readable, evidence)
    document = views.venue.document()
    if document is None and inspector.problems:
        raise StorageError(
            f"{inspector.problems[0]}. If this directory is on a read-only disk, copy it to a writable one and try "
            f"again"
        )
    if document is None:
        raise LocalError(f"{directory} has no venue configuration, so the currency is unknown: sync it first")
    name_of, journals = product_names(views.catalogue.known()), []
    for register in registers:
        logs = [log for log in readable if log.genesis.certificate.serial == register.serial]
        entries = _TrustedEntries(inspector, logs, inspector.trust([log.inspected for log in logs], evidence))
        days = tuple(_reported_days(register, entries, name_of, hour_of))
        earlier = [_latest_totals(inspector, logs) for logs in predecessor_logs(register, readable)]
        carried = carried_totals(register, earlier)
        journals.append(RegisterJournal(register, days, entries.missing, entries.invalid, carried))
    problems = tuple(dict.fromkeys(inspector.problems))
    return RegisterJournals(tuple(journals), document.currency, cashier_names(views.staff.known()), problems)


def _latest_totals(inspector: StoreInspector, logs: Sequence[_ReadableLog]) -> PerpetualTotals:
    stored = (_entries_by_seq(inspector, log) for log in reversed(money_logs(logs)))
    newest_first = (entries[seq] for entries in stored for seq in sorted(entries, reverse=True))
    return latest_totals(newest_first, {log.log_id: log.genesis for log in logs}, inspector.root)


def _is_bulk_acknowledgements(log: _ReadableLog) -> bool:
    """Return True for a gateway's log with one acknowledgement for each sale, which takes seconds to search.

    A report needs nothing from it: own.db lists every known revocation, and both branches of a fork are replicated.
    """
    is_gateway = Role.GATEWAY in log.genesis.certificate.roles
    return is_gateway and log.genesis.lane is Lane.CONTROL and log.inspected.entries > _SEARCHED_ENTRIES_MAX


def _select_registers(
    logs: Sequence[_ReadableLog], own: DeviceCertificate, name: str | None, directory: Path
) -> list[DeviceCertificate]:
    if name is None:
        return [own]
    authors = {log.genesis.certificate.serial: log.genesis.certificate for log in logs} | {own.serial: own}
    sellers = [author for _, author in sorted(authors.items()) if author.roles & SELLING or author == own]
    if selected := [seller for seller in sellers if same_device_name(seller.name, name)]:
        return selected
    known = ", ".join(sorted({repr(seller.name) for seller in sellers if seller.roles & SELLING})) or "none"
    raise UnknownRegister(
        f"no log of a register named {name!r} is stored in {directory} (known registers: {known}). If it has made "
        "sales, they have not been replicated here yet: run this on the register itself"
    )


def _fold_manager_logs(inspector: StoreInspector, logs: Sequence[_ReadableLog], evidence: TrustEvidence) -> DeviceViews:
    """Build the views of price lists, staff and venue configuration."""
    views = DeviceViews(inspector.root)
    control = [
        log for log in logs if log.genesis.lane is Lane.CONTROL and Role.MANAGER in log.genesis.certificate.roles
    ]
    for log in control:
        views.cards.open_log(log.log_id, log.genesis)
    for statement in evidence.revocations:
        views.cards.revoke(statement)
    for log in control:
        for batch in inspector.batches(log.inspected):
            views.fold(batch, log.genesis, evidence.untrusted_from.get(log.log_id))
    return views


def _reported_days(
    register: DeviceCertificate, entries: Iterable[Fields], name_of: ProductNameLookup, hour_of: Callable[[int], str]
) -> Iterator[ReportedDay]:
    shifts = post_shifts(entries, Journal(register.name, register.serial, deduplicate=True))
    for day, signed, records in days_of_shifts(shifts):
        if records:
            hours = group_by_hour(records, hour_of)
            yield ReportedDay(day, signed, group_postings({hour: tally(hours[hour]) for hour in hours}, name_of))


@dataclass(slots=True)
class _TrustedEntries:
    """A register's valid and trusted money entries in order. Iterating over them counts the others."""

    inspector: StoreInspector
    logs: Sequence[_ReadableLog]
    trust: TrustView
    missing: int = 0
    invalid: int = 0

    def __iter__(self) -> Iterator[Fields]:
        known_seq: defaultdict[bytes, int] = defaultdict(lambda: -1)
        for log in self.logs:
            for head in log.genesis.known_heads:
                known_seq[head.log_id] = max(known_seq[head.log_id], head.seq)
        for log in money_logs(self.logs):
            stored = _entries_by_seq(self.inspector, log)
            self.missing += max(known_seq[log.log_id], *stored, -1) + 1 - len(stored)
            for seq, entry in sorted(stored.items()):
                violation = validation_error(entry, log.genesis, self.inspector.root)
                if violation is None and self.trust.counts(log.log_id, seq, entry.id):
                    yield fields_of(entry)
                else:
                    self.invalid += 1


def _entries_by_seq(inspector: StoreInspector, log: _ReadableLog) -> dict[int, Entry]:
    """Index a log's entries. At a fork, the branch that was stored first wins."""
    found: dict[int, Entry] = {}
    for inspected in inspector.entries(log.inspected):
        if inspected.entry is not None:
            found.setdefault(inspected.seq, inspected.entry)
    return found
