"""Compute `Drawers` with the night report's rules. No I/O."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import dropwhile

from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.drawers import DrawerShift, adjust_drawers, drawer_shifts
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.kept_cash import kept_cash_by_top_up
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.registers import MoneyLog, read_registers
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.reports.drawers import Drawers, KeptCash, ShiftKey
from mesh.payments.views.unfinished_top_ups import LogPosition
from mesh.payments.views.wristbands.number import wristband_number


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
