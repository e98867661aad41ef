"""The managers' records about traders."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from itertools import count
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name, plain_name, same_device_name
from mesh.core.kinds import SELLING
from mesh.errors import LocalError
from mesh.limits import NIGHTS_MAX
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.trader import (
    ADJUSTED_STATEMENT,
    ORGANISER,
    TRADER,
    TRADER_PAYMENT,
    TRADER_STATEMENT,
    Assignment,
    Commission,
    IssuedStatement,
    Payment,
)
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import AssignBars, advise
from mesh.payments.views.config.bars import NO_BARS, Bars, bar_serial
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.values import replace

type Record = Assignment | Payment | IssuedStatement
_DEFINITIONS: Final = {int(one.kind): one for one in (TRADER, TRADER_PAYMENT, TRADER_STATEMENT, ADJUSTED_STATEMENT)}
_PAYMENT_ID_CHARS: Final = 8


class UnknownTrader(LocalError):
    """No trader of that name has been recorded."""


@dataclass(frozen=True, slots=True)
class Trader:
    """A trader is identified by its name, whatever the letter case."""

    name: str
    commission: Commission


class TraderBook:
    """A set of records (spec/statement.md, "Entries"). `ignored` are those that a revocation has cut off."""

    def __init__(
        self,
        records: Iterable[Record],
        ignored: Iterable[Record] = (),
        bars: Bars = NO_BARS,
        devices: Iterable[DeviceCertificate] = (),
    ) -> None:
        self.bars, self._devices = bars, tuple(devices)
        self._bar_names = {bar_serial(bar.name): bar.name for bar in bars.records}
        self._names = {device.serial: device.name for device in self._devices if device.roles & SELLING}
        self._namesakes = defaultdict[str, list[int]](list)
        for serial, name in self._names.items():
            self._namesakes[folded_name(name)].append(serial)
        self._records = sorted(set(records), key=lambda record: record.encode())
        self.ignored = frozenset(ignored).difference(self._records)
        assignments = (record for record in self._records if isinstance(record, Assignment))
        self._assignments = sorted(assignments, key=lambda assignment: assignment.revision)
        # A payment stays visible even if the entry that introduced its trader is cut off.
        self._traders = {folded_name(record.trader): Trader(record.trader, Commission()) for record in self._records}
        for assignment in self._assignments:  # A trader's last one sets its commission for the whole event.
            self._traders[folded_name(assignment.trader)] = Trader(assignment.trader, assignment.commission)

    @classmethod
    def read(cls, *sources: Holdings) -> TraderBook:
        """Collect the records that any of the sources stores. One that any of them knows to be cut off is ignored."""
        counted: dict[bytes, Record] = {}
        ignored: dict[bytes, Record] = {}
        if any(rules_of(source.views.money_rules()).has_traders for source in sources):
            for source in sources:
                for entry_id, record, is_cut_off in _read_records(source):
                    if is_cut_off:
                        ignored[entry_id] = record
                    else:
                        counted[entry_id] = record
        records = (counted[entry_id] for entry_id in counted.keys() - ignored.keys())
        devices = (device for source in sources for device in source.views.devices.all())
        return cls(records, ignored.values(), sources[0].views.venue.bars(), devices)

    @staticmethod
    def of(views: DeviceViews) -> TraderBook:
        """Return a book with only the assignments. It is cached."""
        records = views.assignments.trusted() if rules_of(views.money_rules()).has_traders else []
        return _cached_book(tuple(records), (), views.venue.bars(), tuple(views.devices.all() if records else ()))

    def count_records(self) -> int:
        return len(self._records)

    def with_record(self, record: Record) -> TraderBook:
        """Return the book as it would be once this record is signed."""
        return TraderBook([*self._records, record], self.ignored, self.bars, self._devices)

    def holders(self) -> list[str]:
        """Return the names of the traders that have a bar in any night."""
        periods = (self.periods(serial, one.nights) for one in self._assignments for serial in one.serials)
        return sorted({name for period in periods for _, name in period if name})

    def traders(self) -> list[Trader]:
        """Return all traders by name."""
        return [trader for key, trader in sorted(self._traders.items()) if key != ORGANISER]

    def get(self, name: str) -> Trader | None:
        return self._traders.get(folded_name(plain_name(name))) if plain_name(name) else None

    def find(self, name: str) -> Trader:
        """Like :meth:`get`, but raise :class:`UnknownTrader`."""
        if (trader := self.get(name)) is None:
            known = ", ".join(repr(one.name) for one in self.traders()) or "none"
            add = AssignBars().phrase("Add one with '{}'", "Select bars to add one")
            raise UnknownTrader(advise(f"no trader is named {name!r} (known traders: {known}). ", add))
        return trader

    def holder(self, serial: int, night: int, last_night: int = NIGHTS_MAX, bar: str = "") -> str | None:
        """Return the name of a register's trader in a night; `ORGANISER` if it was taken back, None if unassigned.

        At a `bar` (:meth:`Bars.stated`), only that bar's assignments count. `serial` may also be a :func:`bar_serial`.
        After `last_night`, the trader stays the same (spec/bars.md, "Traders").
        """
        night = min(night, last_night)
        register_name = self._names.get(serial, "")
        if serial in self._bar_names:
            bar = self._bar_names[serial]
        if bar and not same_device_name(bar, register_name):
            return self.bar_holder(bar, night)
        # A register also has the assignments of a bar with its name.
        return self._holder({serial, bar_serial(register_name)}, night)

    def bar_holder(self, bar: str, night: int) -> str | None:
        """Like :meth:`holder`. A bar also has the assignments of a register with its name."""
        return self._holder({bar_serial(bar), *self._namesakes[folded_name(bar)]}, night)

    def _holder(self, serials: Collection[int], night: int) -> str | None:
        """Return the trader of the newest assignment that has this night and any of the serials."""
        for assignment in reversed(self._assignments):
            if night in assignment.nights and not assignment.serials.isdisjoint(serials):
                return self._traders[folded_name(assignment.trader)].name
        return None

    def periods(self, serial: int, nights: range, bar: str = "") -> list[tuple[range, str | None]]:
        """Divide consecutive nights by the :meth:`holder` of a register or bar."""
        limits = {end for one in self._assignments for end in (one.nights.start, one.nights.stop)}
        periods: list[tuple[range, str | None]] = []
        for start in sorted({nights.start, *(limit for limit in limits if limit in nights)}):
            holder = self.holder(serial, start, bar=bar)
            if not periods:
                periods.append((nights, holder))
            elif holder != periods[-1][1]:
                earlier, earlier_holder = periods.pop()
                periods += [(range(earlier.start, start), earlier_holder), (range(start, nights.stop), holder)]
        return periods

    def concurrent_assignments(self) -> list[Assignment]:
        """Return the assignments that share a revision, because their offices had not synced."""
        uses = Counter(one.revision for one in self._assignments)
        return [one for one in self._assignments if uses[one.revision] > 1]

    def next_revision(self) -> int:
        return self._assignments[-1].revision + 1 if self._assignments else 1

    def payments(self, trader: Trader, *, with_cancelled: bool = False) -> list[Payment]:
        """Return a trader's payments, oldest first. Equal entries are one payment, and a cancellation is final."""
        records = [record for record in self._records_of(trader) if isinstance(record, Payment)]
        recorded = {payment_id(record): record for record in records if not record.is_cancelled}
        cancelled = {payment_id(record): record for record in records if record.is_cancelled}
        payments = list((recorded | cancelled).values())
        if not with_cancelled:
            payments = [payment for payment in payments if not payment.is_cancelled]
        return sorted(payments, key=lambda payment: (payment.day, payment.amount_minor, payment.repeat))

    def statements(self, trader: Trader, night: int | None = None) -> list[IssuedStatement]:
        """Return a trader's statements, oldest first: all, or those for a night. Night 0 is the whole event."""
        issued = (one for one in self._records_of(trader) if isinstance(one, IssuedStatement))
        return sorted((one for one in issued if night in {None, one.night}), key=lambda one: one.number)

    def unused_numbers(self) -> Iterator[int]:
        """Yield the next statement numbers. A revoked manager's are skipped, but cannot exhaust the range."""
        newest = max((one.number for one in self._records if isinstance(one, IssuedStatement)), default=0)
        skipped = {one.number for one in self.ignored if isinstance(one, IssuedStatement)}
        return (number for number in count(newest + 1) if number not in skipped)

    def _records_of(self, trader: Trader) -> Iterator[Record]:
        return (record for record in self._records if same_device_name(record.trader, trader.name))


_cached_book: Final = lru_cache(maxsize=1)(TraderBook)  # A register needs the same book for every receipt.


def payment_id(payment: Payment) -> str:
    """Return the short id by which a manager cancels a payment."""
    key = replace(payment, trader=folded_name(payment.trader), is_cancelled=False)
    return hashlib.sha256(key.encode()).hexdigest()[:_PAYMENT_ID_CHARS]


def _read_records(source: Holdings) -> Iterator[tuple[bytes, Record, bool]]:
    """Yield each valid record after its entry id, and whether a revocation has cut it off."""
    for entry_id, (log_id, seq, kind, body) in source.views.trader_records.items():
        with suppress(InvalidEntry):
            record = _DEFINITIONS[kind].read_valid(body, source.geneses[log_id], source.views.root)
            yield entry_id, record, source.views.trust.is_cut_off(log_id, seq, entry_id)
