"""The night report's cash drawers for every other report, and why they differ from the Z reports. No I/O.

A Z report expects only the cash that was rung up. For example, Cat answers "kept" for a torn top-up of 45.00, and
counts just her float of 100.00. Her Z report has no difference, but her shift is 45.00 short (spec/sales.md).
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import Final, NamedTuple

from mesh.core.chain import Fields
from mesh.core.kinds import Kind, Role
from mesh.core.revocation import encode_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.manager_adjustment import ADJUSTMENT_KINDS, decode_manager_adjustment
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.drawers import DrawerShift, adjust_drawers, drawer_shifts
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.kept_cash import kept_cash_by_top_up
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.registers import MoneyLog, read_registers
from mesh.payments.views.night.report import Drawer
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.register.day import BusinessDay
from mesh.payments.views.unfinished_top_ups import LogPosition
from mesh.payments.views.wristbands.number import wristband_number


class ShiftKey(NamedTuple):
    """Identifies a shift. It includes the count, because a restored register may have signed one Z number twice."""

    serial: int
    z: int | None = None
    counted_minor: int | None = None

    @classmethod
    def of_drawer(cls, drawer: Drawer) -> ShiftKey:
        return cls(int(drawer.serial), drawer.z, drawer.counted_minor)

    @classmethod
    def of_day(cls, serial: int, day: BusinessDay) -> ShiftKey:
        return cls(serial, day.z if day.is_closed else None, day.drawer.counted_minor)


class KeptCash(NamedTuple):
    """What a torn top-up adds to a shift's expected cash. Negative in a later shift that ended the tap."""

    cashier: str
    """Who answered "kept". Empty if nobody had signed in."""
    wristband: str
    amount_minor: int


@dataclass(frozen=True, slots=True)
class Drawers:
    shifts: Sequence[DrawerShift] = ()
    kept: Mapping[ShiftKey, Sequence[KeptCash]] = field(default_factory=dict)
    adjusted_minor: Mapping[ShiftKey, int] = field(default_factory=dict)
    """The top-ups that managers have added to each shift."""
    before_float_minor: Mapping[ShiftKey, int] = field(default_factory=dict)
    """Like `kept`, for the time before each shift's float. It changes the till's total, but not the shift's count."""

    def by_key(self) -> dict[ShiftKey, Drawer]:
        return {ShiftKey.of_drawer(shift.drawer): shift.drawer for shift in self.shifts}

    def added_minor(self, key: ShiftKey) -> int:
        """Return the expected cash of a shift that its Z report leaves out."""
        return sum(kept.amount_minor for kept in self.kept.get(key, ())) + self.adjusted_minor.get(key, 0)

    def explain(self, key: ShiftKey, money: Callable[[int], str], *, with_numbers: bool = True) -> Iterator[str]:
        """Yield a clause for each part of :meth:`added_minor`. It names wristbands only `with_numbers`."""
        for cashier, wristband, amount_minor in self.kept.get(key, ()):
            cash = f"{money(abs(amount_minor))} that {cashier or 'staff'} reported as kept"
            top_up = f"an interrupted top-up of wristband {wristband}" if with_numbers else "an interrupted top-up"
            if amount_minor > 0:
                yield f"the expected cash includes {cash} for {top_up}."
            else:
                yield f"the expected cash excludes {cash} earlier for {top_up}, which this shift ended."
        if adjusted_minor := self.adjusted_minor.get(key):
            yield f"managers' adjustments change the expected cash by {money(adjusted_minor)}."

    def z_report_notes(self, key: ShiftKey, money: Callable[[int], str], *, with_numbers: bool = True) -> list[str]:
        """Return the sentences that correct a shift's Z report, if it needs any."""
        reasons = list(self.explain(key, money, with_numbers=with_numbers))
        drawer = self.by_key().get(key)
        if drawer is None or not reasons:
            return []
        result = f"This shift's expected cash is {money(drawer.expected_minor)}"
        if drawer.difference_minor is not None:
            result += f", and its difference is {money(drawer.difference_minor)}"
        return [f"{result}. The Z report counts only what was rung up.", *(f"Note: {reason}" for reason in reasons)]


NO_DRAWERS: Final = Drawers()


def has_kept_cash(holdings: Holdings, serials: Collection[int]) -> bool:
    """Return False if `Drawers.kept` has nothing for these tills. This reads only their logs, and no view."""
    logs = [log_id for log_id, genesis in holdings.geneses.items() if genesis.certificate.serial in serials]
    return any(fields[KIND] == Kind.KEPT_TOP_UP for fields in _read_entries(holdings, logs))


def may_be_adjusted(holdings: Holdings, serials: Collection[int]) -> bool:
    """Return False if no adjustment names one of these tills. This reads only the managers' logs, and no view."""
    logs = [log_id for log_id, genesis in holdings.geneses.items() if Role.MANAGER in genesis.certificate.roles]
    encoded = [encode_serial(serial) for serial in serials]
    for fields in _read_entries(holdings, logs):
        # Search the bytes first, because decoding every expiry would take longer than the rest of the report.
        if fields[KIND] in ADJUSTMENT_KINDS and any(serial in fields[BODY] for serial in encoded):
            with suppress(PeerError):  # The views ignore a malformed entry too.
                if decode_manager_adjustment(fields[BODY]).serial in serials:
                    return True
    return False


def _read_entries(holdings: Holdings, log_ids: Iterable[bytes]) -> Iterator[Fields]:
    for log_id in log_ids:
        for batch in holdings.batches(log_id, 1, ENTRY_SEQ_MAX):
            yield from batch.fields


def read_drawers(
    holdings: Holdings, unposted: Mapping[bytes, Mapping[bytes, int]] | None = None, serial: int | None = None
) -> Drawers:
    """Return the shifts of all registers or one, by name and then oldest first. All money must have been folded.

    Passing the `unposted` taps of the wristbands' findings saves a pass over every wristband.
    """
    views, nights = holdings.views, find_nights(holdings.views)
    index = NightIndex(nights)
    if unposted is None:
        unposted = examine_wristbands(holdings, TapReader(holdings)).unposted
    registers = read_registers(holdings, unposted, index, serial)
    recorded = [shift for logs in registers.values() for shift in drawer_shifts(holdings, logs, index)]
    candidates = night_adjustments(views, nights, only=None if serial is None else views.cards.adjusted_at(serial))
    adjustments = (adjustment for adjustment in candidates if serial in {None, adjustment.body.serial})
    shifts = adjust_drawers(recorded, adjustments, nights, views)
    kept = _group_kept_cash(views, registers)
    before_float_minor = {}
    for shift in recorded:
        key = ShiftKey.of_drawer(shift.drawer)
        before_float_minor[key] = shift.late_minor - sum(cash.amount_minor for cash in kept.get(key, ()))
    return Drawers(shifts, kept, _sum_adjustments(recorded, shifts), before_float_minor)


def _group_kept_cash(views: DeviceViews, registers: Mapping[int, Sequence[MoneyLog]]) -> dict[ShiftKey, list[KeptCash]]:
    names = cashier_names(views.staff.known())
    by_shift = defaultdict[ShiftKey, list[KeptCash]](list)
    for serial, logs in registers.items():
        for kept, changes in kept_cash_by_top_up(views, serial):
            keys = [_find_shift(serial, logs, change.position) for change in changes]
            cashier, wristband = cashier_label(names, kept.cashier), wristband_number(kept.tap.card)
            for key, change in zip(keys, changes, strict=True):
                # The changes cancel out if the shift that answered has also ended the tap.
                if key is not None and keys.count(key) == 1:
                    by_shift[key].append(KeptCash(cashier, wristband, change.amount_minor))
    return dict(by_shift)


def _find_shift(serial: int, logs: Sequence[MoneyLog], position: LogPosition) -> ShiftKey | None:
    """Return the shift whose expected cash depends on an entry, or None if a later float has replaced that cash."""
    for log in dropwhile(lambda log: log.log_id != position.log_id, logs):
        for run in log.runs:
            is_later = log.log_id != position.log_id or run.last_seq >= position.seq
            if is_later and run.cash_count is not None:
                found_minor, z, *_ = run.cash_count
                return ShiftKey(serial, z, found_minor) if z else None
    return ShiftKey(serial)


def _sum_adjustments(recorded: Iterable[DrawerShift], adjusted: Iterable[DrawerShift]) -> dict[ShiftKey, int]:
    before = dict[ShiftKey, int]()
    for drawer, *_ in recorded:
        before[ShiftKey.of_drawer(drawer)] = drawer.expected_minor
        if drawer.counted_minor is not None:  # An adjustment may open the next shift, which starts with this count.
            before[ShiftKey(int(drawer.serial))] = drawer.counted_minor
    after = {ShiftKey.of_drawer(drawer): drawer.expected_minor for drawer, *_ in adjusted}
    return {key: expected_minor - before.get(key, 0) for key, expected_minor in after.items()}
