"""What registers signed, read from any device's directory that has their logs, also while it runs. Changes nothing.

A register's entries are the same wherever they were merged to, so its reports come out the same there. What is missing,
or does not count because its log forked or its device was revoked, is said.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.certificate import DeviceCertificate, parse_device_certificate
from mesh.core.chain import Genesis
from mesh.core.currency import Currency
from mesh.core.device_name import same_device_name
from mesh.core.entry import Entry
from mesh.core.kinds import SELLING, Lane
from mesh.entries.table import validation_error
from mesh.errors import LocalError, StorageError
from mesh.shell.identity.keys import CERTIFICATE_FILE, read_certificate
from mesh.shell.storage.read_only import InspectedLog, StoreInspector, inspect_directory
from mesh.views.device_views import DeviceViews
from mesh.views.membership.trust import TrustView
from mesh.views.register.day import money_logs
from mesh.views.register.sales import DaySales, sales_by_day


class UnknownRegister(LocalError):
    """No register of that name is known here."""


@dataclass(frozen=True, slots=True)
class RegisterJournal:
    """One register's days, the oldest first."""

    register: DeviceCertificate
    days: tuple[DaySales, ...]
    missing: int
    """Entries that are known to exist and are not here."""
    invalid: int
    """Entries behind a fork or a revocation, and those that break a rule of their kind."""


@dataclass(frozen=True, slots=True)
class RegisterJournals:
    """The books that were asked for, and what their numbers mean. `problems` is what could not be read."""

    journals: tuple[RegisterJournal, ...]
    currency: Currency
    views: DeviceViews
    problems: Sequence[str]

    def product_name(self, catalogue: bytes, number: int) -> str:
        """A product's name by the price list that it was sold by; empty for an amount that was typed."""
        listed = self.views.catalogue.named(catalogue.hex()) if catalogue else None
        found = None if listed is None else listed.product(number)
        return "" if found is None else found.name

    def cashier_name(self, number: int) -> str:
        """Who has this number; empty for nobody."""
        staff = self.views.staff.current()
        return "" if staff is None else staff.name_of(number)


@dataclass(frozen=True, slots=True)
class _ReadableLog:
    """A log whose beginning can be read."""

    inspected: InspectedLog
    genesis: Genesis

    @property
    def log_id(self) -> bytes:
        return self.inspected.log_id


def read_journals(directory: Path, name: str | None) -> RegisterJournals:
    """The books of the register in `directory`, or of every register called `name` whose log is held there."""
    look = inspect_directory(directory)
    own = parse_device_certificate(
        read_certificate(directory / CERTIFICATE_FILE, "this device's certificate"), look.root
    )
    logs = look.logs()
    contested, begun = (
        look.untrusted_from(logs),
        [_ReadableLog(log, log.genesis) for log in logs if log.genesis is not None],
    )
    views, trust = _fold_control_logs(look, begun, contested), look.trust(logs, contested)
    document = views.venue.document()
    if document is None and look.problems:
        raise StorageError(
            f"{look.problems[0]}. Is this a copy on a disk that takes no write? Then copy it to one that does, and ask "
            f"there"
        )
    if document is None:
        raise LocalError(f"{directory} holds no venue document, so the currency is not known: let it meet its venue")
    by_device: defaultdict[int, list[_ReadableLog]] = defaultdict(list)
    for log in begun:
        by_device[log.genesis.certificate.serial].append(log)
    sellers = {log.genesis.certificate.serial: log.genesis.certificate for log in begun}
    sellers = {serial: one for serial, one in sellers.items() if one.roles & SELLING} | {own.serial: own}
    asked = [one for one in sellers.values() if (one == own if name is None else same_device_name(one.name, name))]
    if not asked:
        known = ", ".join(sorted({repr(one.name) for one in sellers.values() if one.roles & SELLING})) or "none"
        raise UnknownRegister(
            f"nothing of a register called {name!r} is held in {directory} (there are {known}). If it sold, it has met "
            f"no device yet that told this one: look there"
        )
    books = tuple(
        _read_journal(look, one, by_device[one.serial], trust) for one in sorted(asked, key=lambda one: one.serial)
    )
    return RegisterJournals(books, document.currency, views, tuple(dict.fromkeys(look.problems)))


def _fold_control_logs(
    look: StoreInspector, begun: Sequence[_ReadableLog], contested: Mapping[bytes, int]
) -> DeviceViews:
    """What the venue published: price lists, staff, its document."""
    views = DeviceViews(look.root)
    control = [log for log in begun if log.genesis.lane is Lane.CONTROL]
    for log in control:
        views.cards.open_log(log.log_id, log.genesis)
    for statement in look.revocations([log.inspected for log in control]):
        views.cards.revoke(statement)
    for log in control:
        for run in look.batches(log.inspected):
            views.fold(run, log.genesis, contested.get(log.log_id))
    return views


def _read_journal(
    look: StoreInspector, register: DeviceCertificate, logs: Sequence[_ReadableLog], trust: TrustView
) -> RegisterJournal:
    named: defaultdict[bytes, int] = defaultdict(lambda: -1)
    for log in logs:
        for head in log.genesis.known_heads:
            named[head.log_id] = max(named[head.log_id], head.seq)
    missing = not_counted = 0

    def entries() -> Iterator[Entry]:
        nonlocal missing, not_counted
        for log in money_logs(logs):
            held = _entries_by_seq(look, log)
            missing += max(named[log.log_id], *held, -1) + 1 - len(held)
            for seq, seen in sorted(held.items()):
                wrong = validation_error(seen, log.genesis, look.root)
                if wrong is None and trust.counts(log.log_id, seq, seen.id):
                    yield seen
                else:
                    not_counted += 1

    days = tuple(sales_by_day(entries()))
    return RegisterJournal(register, days, missing, not_counted)


def _entries_by_seq(look: StoreInspector, log: _ReadableLog) -> dict[int, Entry]:
    """A log's entries by their places; of a fork the branch that was there first."""
    found: dict[int, Entry] = {}
    for seen in look.entries(log.inspected):
        if seen.entry is not None:
            found.setdefault(seen.seq, seen.entry)
    return found
