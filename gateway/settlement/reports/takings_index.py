"""The takings of a replica, kept current at a cost that follows the new entries.

The totals of each register are saved with the position up to which they reach. Later entries are posted by themselves
and added, provided that they refer to nothing earlier. Otherwise, and whenever something changes how earlier entries
count, that one register is read again, on another core if there are many. The files are a cache: they can be
deleted at any time.
"""

import hashlib
import time
import zlib
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import chain, groupby
from pathlib import Path
from typing import Any, Final, NamedTuple

import cbor2

from gateway.settlement.accounting.takings import SalesDay, TakingsReport, add_days, add_records, group_by_bar
from gateway.settlement.reports.takings_report import start_of_hour
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.core.row_format import RowFormat
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.fields import BODY, KIND, LOG_ID, SEQ
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.stock import StockKey
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS
from mesh.payments.entries.tap_body import peek_tap
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.bars import NO_BARS
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.shifts import journal_entries
from mesh.payments.views.register.day import CashierTotal, sum_receipts
from mesh.payments.views.register.sales import ProductNameLookup
from mesh.payments.views.sales.journal import Journal, JournalRecord, post_shifts
from mesh.payments.views.sales.log_order import money_logs_by_id
from mesh.payments.views.sales.postings import LINE_KINDS, Posting, Postings, SalesAccount
from mesh.payments.views.sales.sale_reader import read_sale
from mesh.payments.views.sales.takings import SUMMED_FIELDS, Takings, sum_takings
from mesh.payments.views.sales.totals import SalesTotal, group_by_hour
from mesh.shell.system.workers import Task, run_on_all_cores
from mesh.values import replace

_FORMAT: Final = 10
"""Raise this whenever the sales model or the layout of the files changes."""
_FINGERPRINT_BYTES: Final = 8
_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 60 * _MINUTE_MS
_DESCRIBES_NEXT_ENTRY: Final = frozenset({*SUPPLEMENT_KINDS, Kind.ADJUSTMENT})

type _Unposted = Mapping[bytes, Mapping[bytes, int]]
"""See :class:`mesh.payments.views.night.wristbands.WristbandFindings`."""
type _Batches = Mapping[bytes, Sequence[EntryBatch]]
"""By log id, oldest log first."""
type _Line = tuple[int, int, bytes, int, int | None, str]
"""(night, account, price list, product, VAT rate, bar)."""


class ShiftSummary(NamedTuple):
    """A line in the list of Z reports. The last three fields are 0 while the shift is open."""

    nights: Sequence[int] = ()
    receipts: int = 0
    sold_minor: int = 0
    z: int = 0
    closed_ms: int = 0
    counted_minor: int = 0

    def plus(self, records: Sequence[JournalRecord]) -> ShiftSummary:
        nights, day = sorted({*self.nights, *(record.night for record in records)}), sum_receipts(records)
        sold_minor = self.sold_minor + sum(total.minor for total in day.cashiers.values())
        summary = ShiftSummary(nights, self.receipts + day.receipts, sold_minor)
        if records and (till := records[-1].till) is not None and till.closing is not None:
            return summary._replace(z=till.closing.z, closed_ms=records[-1].time_ms, counted_minor=till.amount_minor)
        return summary


_TAKINGS_ROW: Final = RowFormat(Takings, SUMMED_FIELDS)
_LINE_ROW: Final = RowFormat(SalesTotal, ("quantity", "gross_minor", "net_minor"))
_CASHIER_ROW: Final = RowFormat(
    CashierTotal,
    (
        "receipts",
        "minor",
        "refunds_minor",
        "credits_minor",
        "top_ups_minor",
        "paid_out_minor",
        "cups_sold",
        "cups_returned",
        "allowances_minor",
        "tips_minor",
    ),
)
_SHIFT_ROW: Final = RowFormat(ShiftSummary, ("nights", "receipts", "sold_minor", "z", "closed_ms", "counted_minor"))
_DAY_ROW: Final = RowFormat(SalesDay, ("night", "day", "bar", "is_detached"))
_POSTING_ROW: Final = RowFormat(
    Posting,
    (
        "account",
        "amount_minor",
        "method",
        "quantity",
        "net_minor",
        "rate",
        "catalogue",
        "product",
        "reason",
        "is_tender",
    ),
)


def _decode_posting(row: Sequence[Any]) -> Posting:
    account, amount_minor, method, *rest = row
    return _POSTING_ROW.decode((SalesAccount(account), amount_minor, PaymentMethod(method), *rest))


@dataclass(frozen=True, slots=True)
class _Totals:
    """The takings of one register. An instance is never modified once the index has it."""

    basis: bytes = b""
    """See :meth:`_Reader.basis`."""
    last_seq: int = 0
    """The last entry that was read from the newest log."""
    is_extensible: bool = True
    seen: bytes = b""
    """The joined fingerprints of all taps and receipts. A false match only causes the register to be read again."""
    hours: Mapping[tuple[int, int, str], Takings] = field(default_factory=dict)
    """By night, start of the hour and bar."""
    lines: Mapping[_Line, SalesTotal] = field(default_factory=dict)
    minutes: Mapping[tuple[int, int], int] = field(default_factory=dict)
    """Sales less refunds by night and start of the minute, for the nights that are still short."""
    cashiers: Mapping[tuple[int, int], CashierTotal] = field(default_factory=dict)
    """By night and cashier number."""
    shifts: Sequence[ShiftSummary] = (ShiftSummary(),)
    """The last one is open, and may be empty."""
    signed_in: int | None = None
    days: Mapping[SalesDay, Postings] = field(default_factory=dict)
    omits_sales: bool = False
    """True if a stored SALE entry was left out, as an invalid one is."""

    def plus(self, records: Iterable[JournalRecord]) -> _Totals:
        hours, lines, nights = dict(self.hours), dict(self.lines), defaultdict[int, list[JournalRecord]](list)
        cashiers, days = dict(self.cashiers), dict(self.days)
        for record in records:
            if record.postings:
                nights[record.night].append(record)
        for night, of_night in nights.items():
            for bar, of_bar in group_by_bar(of_night).items():
                for start_ms, of_hour in group_by_hour(of_bar, start_of_hour).items():
                    hours[night, start_ms, bar] = sum_takings([hours.get((night, start_ms, bar), Takings())])
                    add_records(hours[night, start_ms, bar], of_hour)
                for posting, times in add_days(days, of_bar, bar).items():
                    key = _intern((night, int(posting.account), posting.catalogue, posting.product, posting.rate, bar))
                    lines[key] = replace(lines.get(key, SalesTotal()))
                    lines[key].credit(posting, times)
            for number, total in sum_receipts(of_night).cashiers.items():
                cashiers[night, number] = cashiers.get((night, number), CashierTotal()) + total
        minutes = self._minutes_plus(nights, hours)
        return replace(self, hours=hours, lines=lines, minutes=minutes, cashiers=cashiers, days=days)

    def _minutes_plus(
        self, nights: Mapping[int, Sequence[JournalRecord]], hours: Collection[tuple[int, int, str]]
    ) -> dict[tuple[int, int], int]:
        long = {night for night in nights if not _is_short([start_ms for one, start_ms, _ in hours if one == night])}
        minutes = Counter({key: minor for key, minor in self.minutes.items() if key[0] not in long})
        for night in nights.keys() - long:
            for minute, records in groupby(nights[night], lambda record: record.time_ms // _MINUTE_MS):
                add_records(takings := Takings(), list(records))
                minutes[night, minute * _MINUTE_MS] += takings.turnover_minor
        return dict(minutes)

    def encode(self) -> bytes:
        hours = [(key, _TAKINGS_ROW.encode(takings), dict(takings.by_method)) for key, takings in self.hours.items()]
        lines = [(key, *_LINE_ROW.encode(total)) for key, total in self.lines.items()]
        cashiers = [(key, *_CASHIER_ROW.encode(total)) for key, total in self.cashiers.items()]
        shifts = [_SHIFT_ROW.encode(shift) for shift in self.shifts]
        days = [(_DAY_ROW.encode(day), list(map(_POSTING_ROW.encode, postings))) for day, postings in self.days.items()]
        tables = hours, lines, list(self.minutes.items()), cashiers, shifts, days
        fields = self.basis, self.last_seq, self.is_extensible, self.seen, self.signed_in, self.omits_sales, tables
        return zlib.compress(cbor2.dumps(fields), level=0)  # For its checksum.

    def __reduce__(self) -> tuple[Callable[[bytes], _Totals], tuple[bytes]]:
        """Leave a worker process as encoded for a file, so that the registers still share their keys."""
        return _Totals.decode, (self.encode(),)

    @classmethod
    def decode(cls, data: bytes) -> _Totals:
        basis, last_seq, is_extensible, seen, signed_in, omits, tables = cbor2.loads(zlib.decompress(data))
        hour_rows, line_rows, minute_rows, cashier_rows, shift_rows, day_rows = tables
        hours: dict[Any, Takings] = {}
        for key, amounts, by_method in hour_rows:
            hours[tuple(key)] = takings = _TAKINGS_ROW.decode(amounts)
            takings.by_method.update({PaymentMethod(method): minor for method, minor in by_method.items()})
        lines = {_intern(tuple(key)): _LINE_ROW.decode(total) for key, *total in line_rows}
        minutes: dict[Any, int] = {tuple(key): minor for key, minor in minute_rows}
        cashiers: dict[Any, CashierTotal] = {tuple(key): _CASHIER_ROW.decode(total) for key, *total in cashier_rows}
        shifts = [_SHIFT_ROW.decode(row) for row in shift_rows]
        days = {_DAY_ROW.decode(day): tuple(map(_decode_posting, rows)) for day, rows in day_rows}
        return cls(
            basis=basis,
            last_seq=last_seq,
            is_extensible=is_extensible,
            seen=seen,
            hours=hours,
            lines=lines,
            minutes=minutes,
            cashiers=cashiers,
            shifts=shifts,
            signed_in=signed_in,
            days=days,
            omits_sales=omits,
        )


@lru_cache(maxsize=4096)
def _intern(line: _Line) -> _Line:
    """Share one key among all the registers that sell a product."""
    return line


def _is_short(hour_starts_ms: Collection[int]) -> bool:
    """Return True for at most two adjacent hours, which are too few for a chart."""
    return max(hour_starts_ms, default=0) - min(hour_starts_ms, default=0) <= _HOUR_MS


@dataclass(frozen=True, slots=True)
class _Poster:
    """Posts the entries of one register. It has all that it needs of a snapshot, so it can work in another process."""

    root: VenueRoot
    nights: NightIndex
    rules: int
    geneses: Mapping[bytes, Genesis]
    unposted: _Unposted
    bars: Mapping[bytes, str]
    trusted_to: Mapping[bytes, int]
    basis: bytes
    last_seq: int
    is_regular: bool
    """False if the newest log has a gap or a fork."""

    def post_all(self, batches: _Batches) -> _Totals:
        return self._add(_Totals(), *self._select(batches))

    def extend(self, known: _Totals, batches: _Batches) -> _Totals | None:
        """Add later entries, or return None if they refer to earlier ones."""
        entries, omits_sales = self._select(batches)
        if any(fingerprint in known.seen for fingerprint in _fingerprints(entries)):
            return None
        return self._add(known, entries, omits_sales)

    def _select(self, batches: _Batches) -> tuple[list[Fields], bool]:
        """Return the entries that the journal posts, and whether any sale is left out."""
        entries, stored_sales = list[Fields](), 0
        for log_id, of_log in batches.items():
            entries += journal_entries(of_log, self.geneses[log_id], self.unposted[log_id], self.root)
            stored_sales += sum(fields[KIND] == Kind.SALE for batch in of_log for fields in batch.fields)
        return entries, sum(fields[KIND] == Kind.SALE for fields in entries) < stored_sales

    def _add(self, known: _Totals, entries: Sequence[Fields], omits_sales: bool) -> _Totals:
        journal = Journal(
            deduplicate=True,
            night_of=self.nights.night_of,
            signed_in=known.signed_in,
            bars=self.bars,
            backdates_refunds=rules_of(self.rules).backdates_aborting_refunds,
        )
        continued, *later = post_shifts(entries, journal)
        records = chain(continued, *later, journal.unposted())
        trusted = [fields for fields in entries if fields[SEQ] <= self.trusted_to[fields[LOG_ID]]]
        if len(trusted) < len(entries):  # Unlike the takings, Z reports leave out untrusted entries.
            continued, *later = post_shifts(trusted, Journal(deduplicate=True, night_of=self.nights.night_of))
        is_interrupted = bool(entries) and entries[-1][KIND] in _DESCRIBES_NEXT_ENTRY
        return replace(
            known.plus(records),
            basis=self.basis,
            last_seq=self.last_seq,
            is_extensible=self.is_regular and not is_interrupted,
            seen=known.seen + b"".join(_fingerprints(entries)),
            shifts=[*known.shifts[:-1], known.shifts[-1].plus(continued), *map(ShiftSummary().plus, later)],
            signed_in=journal.signed_in,
            omits_sales=known.omits_sales or omits_sales,
        )


class _Reader:
    """Brings the totals of registers up to one snapshot."""

    def __init__(self, holdings: Holdings, unposted: _Unposted, nights: NightIndex) -> None:
        self._holdings, self._unposted, self._nights = holdings, unposted, nights
        self._bars, self._rules = holdings.views.venue.bars(), holdings.views.money_rules()

    def is_current(self, logs: Sequence[bytes], known: _Totals) -> bool:
        return known.last_seq == self._holdings.held_seq(logs[-1]) and known.basis == self.basis(logs, known.last_seq)

    def update(self, logs: Sequence[bytes], known: _Totals) -> Task[bool, _Totals]:
        """Return a task for the totals of a register's money logs, oldest first. Its label says if they changed."""
        if self.is_current(logs, known):
            return Task(False, lambda: known)
        poster = self._poster(logs)
        if known.is_extensible and known.last_seq < poster.last_seq and known.basis == self.basis(logs, known.last_seq):
            extended = poster.extend(known, self._batches(logs[-1:], known.last_seq + 1))
            if extended is not None:
                return Task(True, lambda: extended)
        batches = self._batches(logs, 1)
        count = sum(len(batch.ids) for of_log in batches.values() for batch in of_log)
        return Task(True, partial(poster.post_all, batches), count)

    def basis(self, logs: Sequence[bytes], last_seq: int) -> bytes:
        """Return a digest of everything that decides how the entries up to `last_seq` of the newest log count."""
        facts: list[object] = [_FORMAT, self._rules, time.tzname, time.timezone, self._stated_bars(logs)]
        for log_id in logs:
            end = last_seq if log_id == logs[-1] else self._holdings.held_seq(log_id)
            irregular = self._irregular_ids(log_id)
            limit = ENTRY_SEQ_MAX if irregular else end
            starts = [1, *(seq + 1 for seq in self._nights.boundaries(log_id) if seq < limit)]
            nights = [(seq, self._nights.night_of(log_id, seq)) for seq in starts]
            unposted = sorted(prefix for prefix, seq in self._unposted.get(log_id, {}).items() if seq <= limit)
            facts.append((log_id, end, irregular, nights, unposted, self._trusted_to(log_id)))
        return hashlib.sha256(cbor2.dumps(facts)).digest()

    def _stated_bars(self, logs: Sequence[bytes]) -> dict[bytes, str]:
        return {log_id: self._bars.stated(self._holdings.geneses[log_id]) for log_id in logs}

    def _trusted_to(self, log_id: bytes) -> int:
        trust = self._holdings.views.trust
        is_limited = trust.is_revoked(log_id) or trust.contested_from(log_id) is not None
        return (trust.log_trust(log_id).counted_to or 0) if is_limited else ENTRY_SEQ_MAX

    def _irregular_ids(self, log_id: bytes) -> list[bytes]:
        """Return the ids of the entries after a gap or a fork, whose position does not identify them."""
        first_seq, fork_seq = self._holdings.held_seq(log_id) + 1, self._holdings.views.trust.contested_from(log_id)
        first_seq = first_seq if fork_seq is None else min(first_seq, fork_seq)
        return [one for batch in self._holdings.batches(log_id, first_seq, ENTRY_SEQ_MAX) for one in batch.ids]

    def _poster(self, logs: Sequence[bytes]) -> _Poster:
        last_seq = self._holdings.held_seq(logs[-1])
        return _Poster(
            root=self._holdings.views.root,
            nights=self._nights,
            rules=self._rules,
            geneses={log_id: self._holdings.geneses[log_id] for log_id in logs},
            unposted={log_id: self._unposted.get(log_id, {}) for log_id in logs},
            bars=self._stated_bars(logs),
            trusted_to={log_id: self._trusted_to(log_id) for log_id in logs},
            basis=self.basis(logs, last_seq),
            last_seq=last_seq,
            is_regular=not self._irregular_ids(logs[-1]),
        )

    def _batches(self, logs: Sequence[bytes], first_seq: int) -> _Batches:
        """Leave out the encoded entries, which posting does not need."""
        return {
            log_id: [replace(batch, entries=()) for batch in self._holdings.batches(log_id, first_seq, ENTRY_SEQ_MAX)]
            for log_id in logs
        }


def _fingerprints(entries: Iterable[Fields]) -> list[bytes]:
    """Return a short hash of each nonce and tap id that the entries have or refer to."""
    nonces, tap_ids = set[bytes](), set[bytes]()
    for fields in entries:
        if fields[KIND] == Kind.TAP:
            tap_ids.add(peek_tap(fields[BODY])[0])
        elif fields[KIND] == Kind.SALE:
            _, nonce, _, _, tenders, _, _ = read_sale(fields[BODY])
            nonces.add(b"sale" + nonce)
            tap_ids.update(tap_id for tap_id, _ in tenders)
    return [hashlib.sha256(key).digest()[:_FINGERPRINT_BYTES] for key in nonces | tap_ids]


class TakingsIndex:
    """The figures of `tapmesh settlement takings`, with one cache file per register in `directory`.

    A shallow copy keeps its figures when the original is updated.
    """

    def __init__(self, directory: Path) -> None:
        self._directory, self._bars = directory, NO_BARS
        self._registers: dict[int, tuple[DeviceCertificate, _Totals]] = {}

    def update_in_steps(self, holdings: Holdings, unposted: _Unposted, nights: NightIndex) -> Iterator[tuple[int, int]]:
        """Catch up with a snapshot. Before each register, yield the number that are done, and of all.

        If the caller stops early, the work is kept, but the figures are incomplete until a later update has ended.
        """
        reader, views = _Reader(holdings, unposted, nights), holdings.views
        self._bars = views.venue.bars()
        registers = [one for one in views.devices.all() if one.roles & SELLING and views.closes.money_logs(one.serial)]
        self._registers = {
            one.serial: self._registers[one.serial] for one in registers if one.serial in self._registers
        }

        def update(serial: int) -> Task[bool, _Totals]:
            logs = [log.log_id for log in money_logs_by_id(views.closes.money_logs(serial), holdings.geneses)]
            if serial in self._registers and reader.is_current(logs, self._registers[serial][1]):
                return Task(False, lambda: self._registers[serial][1])
            return reader.update(logs, self._load(serial))

        with closing(run_on_all_cores(update(register.serial) for register in registers)) as results:
            for done, register in enumerate(registers):
                yield done, len(registers)
                is_new, totals = next(results)
                if is_new:
                    self._save(register.serial, totals)
                # The fingerprints grow with each sale, so they stay on disk.
                self._registers[register.serial] = register, replace(totals, seen=b"")

    def report(self, night: int | None, name_of: ProductNameLookup) -> TakingsReport:
        """Return the takings of a night, or of the event for None, without shifts. Do not modify its hours."""
        report = TakingsReport(bars=self._bars)
        lines = defaultdict[tuple[int, bytes, int, int | None], SalesTotal](SalesTotal)
        for register, totals in self._registers.values():
            report.days[register.serial] = {key: one for key, one in totals.days.items() if night in (None, key.night)}
            for (number, start_ms, bar), takings in totals.hours.items():
                if night in (None, number):
                    report.add_hour(register, start_ms, bar, takings)
            for key, total in totals.lines.items():
                if night in (None, key[0]):
                    lines[key[1:-1]].add(total.quantity, total.gross_minor, total.net_minor)
        for (account, catalogue, product, rate), total in lines.items():
            net_minor = None if total.net_minor is None else -total.net_minor
            tags = total.quantity, net_minor, rate, catalogue, product
            posting = Posting(SalesAccount(account), -total.gross_minor, PaymentMethod.WRISTBAND, *tags)
            report.products.add(posting, 1, name_of)
        return report

    def with_valid_sales(self) -> set[int]:
        """Return the serials of the registers whose SALE entries have all passed validation."""
        return {serial for serial, (_, totals) in self._registers.items() if not totals.omits_sales}

    def by_cashier(self, night: int | None) -> dict[tuple[int, int], CashierTotal]:
        """Like :meth:`TakingsReport.by_cashier`."""
        cashiers = defaultdict[tuple[int, int], CashierTotal](CashierTotal)
        for serial, (_, totals) in self._registers.items():
            for (number, cashier), total in totals.cashiers.items():
                if night in (None, number):
                    cashiers[serial, cashier] += total
        return dict(cashiers)

    def shifts(self, night: int | None) -> Iterator[tuple[DeviceCertificate, ShiftSummary]]:
        """Yield the whole of each shift that has entries in a night, or in any."""
        for register, totals in self._registers.values():
            yield from ((register, one) for one in totals.shifts if one.nights and night in (None, *one.nights))

    def quantities_sold(self, key: Callable[[str, str, int], StockKey]) -> Counter[StockKey]:
        """Return the items that left each stock, less refunds and returns. `key` is :meth:`StockPlaces.key`."""
        sold = Counter[StockKey]()
        for register, totals in self._registers.values():
            for (_, account, _, product, _, bar), total in totals.lines.items():
                if product and account in LINE_KINDS:
                    sold[key(register.name, bar, product)] += total.quantity
        return sold

    def by_minute(self, night: int | None) -> list[tuple[int, int]]:
        """Return the start and the sales less refunds of each minute, or nothing once the period is in a third hour."""
        registers, minutes = [totals for _, totals in self._registers.values()], Counter[int]()
        if _is_short({start_ms for one in registers for number, start_ms, _ in one.hours if night in (None, number)}):
            for (number, start_ms), minor in chain.from_iterable(one.minutes.items() for one in registers):
                if night in (None, number):
                    minutes[start_ms] += minor
        return sorted(minutes.items())

    def _load(self, serial: int) -> _Totals:
        try:
            return _Totals.decode((self._directory / str(serial)).read_bytes())
        except OSError, zlib.error, cbor2.CBORDecodeError, ValueError, TypeError:
            return _Totals()

    def _save(self, serial: int, totals: _Totals) -> None:
        with suppress(OSError):  # Without the file, the register is read again when it changes.
            self._directory.mkdir(mode=0o700, exist_ok=True)
            (self._directory / str(serial)).write_bytes(totals.encode())
