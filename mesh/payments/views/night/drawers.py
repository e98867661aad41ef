"""The cash drawers of a night, and their problems (docs/spec/sales.md)."""

from collections.abc import Container, Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from itertools import chain, dropwhile
from typing import Final, NamedTuple

from mesh.core.kinds import Lane
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import NightAdjustment, night_adjustments
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.kept_cash import CashChange, kept_cash
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.registers import MoneyLog, read_registers
from mesh.payments.views.night.report import Drawer, Problem, Severity
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.sales.running_totals import Run, Totals
from mesh.payments.views.unfinished_top_ups import LogPosition, kept_top_ups
from mesh.values import replace

LISTED_MAX: Final = 5
"""The most drawers that get a problem of their own, for each kind of problem. The others share one."""

_RECOUNT: Final = "Recount the cash, and compare the Z report's payouts and cash out with the cashier's notes."
_REVIEW: Final = "The event's totals have been entered. If the difference is still unexplained, check the Z report."
_COUNT: Final = "Count the cash, and enter the amount at that register (type 'count AMOUNT')."


class DrawerShift(NamedTuple):
    """A drawer, and the nights of its float and cash movements; if there are none, the night of its count."""

    drawer: Drawer
    nights: AbstractSet[int]
    bar: str = ""
    """Where it was last used."""
    late_minor: int = 0
    """The part of the expected cash that is kept for torn top-ups, or that managers have added to a counted shift."""
    opening_minor: int = 0
    """Its last float, or else the previous count."""


class _CorrectedShift(NamedTuple):
    growth_minor: int
    """Of the absolute difference."""
    age: int
    shift: DrawerShift


def drawer_shifts(holdings: Holdings, logs: Sequence[MoneyLog], index: NightIndex) -> Iterator[DrawerShift]:
    """Yield each counted shift of a register, and then the open one if it has a float or has moved cash.

    While entries may be missing, a count is compared with the amount that the register itself expected. A shift
    without any cash has no drawer.
    """
    name, serial = logs[0].genesis.certificate.name, str(logs[0].genesis.certificate.serial)
    expected_minor, used_in, is_whole, bar = 0, set[int](), True, ""
    kept = list(kept_cash(holdings.views, logs[0].genesis.certificate.serial))
    kept_minor = kept_before_float_minor = opening_minor = 0
    for log in logs:
        is_whole = is_whole and _has_earlier_logs(holdings, log)
        stated = holdings.views.venue.bars().stated(log.genesis)
        for (_, last_seq, totals, _, cash_count), change_minor in _with_kept_cash(log, kept):
            kept_minor += change_minor
            # An archive of 0.2a has a revoked device's untrusted logs in no night, and their drawers in every one.
            nights = {index.night_of(log.log_id, last_seq)} if log.log_id in index else {1, index.newest}
            if not used_in or (totals and totals.cash_postings):
                bar = stated
            if totals and totals.cash_postings:
                expected_minor += totals.cash_minor
                used_in |= nights
            if cash_count is None:
                continue
            found_minor, z, signed_expected_minor, is_comparable = cash_count
            if z:
                if not is_whole or last_seq > holdings.held_seq(log.log_id):
                    expected_minor = signed_expected_minor + kept_minor
                difference_minor = found_minor - expected_minor if is_comparable else None
                drawer = Drawer(name, serial, expected_minor, z, found_minor, difference_minor)
                is_unused = not used_in and not drawer.difference_minor
                if not (is_unused and rules_of(holdings.views.money_rules()).omits_unused_drawers):
                    late_minor = kept_before_float_minor + kept_minor
                    yield DrawerShift(drawer, used_in or nights, bar, late_minor, opening_minor)
            # A float replaces the expected cash, but the books must still know of what was kept or committed before it.
            kept_before_float_minor = 0 if z else kept_before_float_minor + kept_minor
            expected_minor, kept_minor, used_in = found_minor, 0, set() if z else used_in | nights
            opening_minor = found_minor
    if used_in:
        drawer = Drawer(name, serial, expected_minor, None, None, None)
        yield DrawerShift(drawer, used_in, bar, kept_before_float_minor + kept_minor, opening_minor)


def _with_kept_cash(log: MoneyLog, kept: Iterable[CashChange]) -> list[tuple[Run, int]]:
    """Return a log's runs, and one for each change in it, in order. Each comes with the amount of kept cash in it."""
    runs = [
        (Run(seq, seq, Totals(cash_minor=amount_minor, cash_postings=1)), amount_minor)
        for (log_id, seq), amount_minor in kept
        if log_id == log.log_id
    ]
    runs += [(run, 0) for run in log.runs]
    return sorted(runs, key=lambda pair: pair[0].last_seq)  # A count is the last entry of its run.


def find_difference_minor(holdings: Holdings, position: LogPosition) -> int | None:
    """Return by how much the shift that has this entry is over, or None if it has no count to compare."""
    logs, shifts = _read_till(holdings, holdings.geneses[position.log_id].certificate.serial)
    first, *later = dropwhile(lambda log: log.log_id != position.log_id, logs)
    runs = chain((run for run in first.runs if run.last_seq >= position.seq), *(log.runs for log in later))
    z = next((run.cash_count.z for run in runs if run.cash_count and run.cash_count.z), None)
    return next((shift.drawer.difference_minor for shift in shifts if shift.drawer.z == z), None)


def counted_late_minor(holdings: Holdings, serial: int) -> int:
    """Return the cash without a TAP entry that a till's counts were compared with."""
    _, shifts = _read_till(holdings, serial)
    return sum(shift.late_minor for shift in shifts if shift.drawer.difference_minor is not None)


def _read_till(holdings: Holdings, serial: int) -> tuple[Sequence[MoneyLog], list[DrawerShift]]:
    views = holdings.views
    nights = find_nights(views)
    index = NightIndex(nights)
    # Taps in suspense have moved cash too, and finding them would take a pass over every wristband.
    logs = read_registers(holdings, {}, index, serial).get(serial, [])
    shifts = list(drawer_shifts(holdings, logs, index)) if logs else []
    candidates = night_adjustments(views, nights, only=views.cards.adjusted_at(serial))
    adjustments = (adjustment for adjustment in candidates if adjustment.body.serial == serial)
    return logs, adjust_drawers(shifts, adjustments, nights, views)


def adjust_drawers(
    shifts: Sequence[DrawerShift], adjustments: Iterable[NightAdjustment], nights: Sequence[Night], views: DeviceViews
) -> list[DrawerShift]:
    """Add adjusted top-ups to the open shifts, as cash. A register that closed the night itself has none.

    A correction goes to the counted shift whose difference it explains best, if there is one or no shift is open.
    So does an interrupted top-up that explains a surplus. One that explains none may have been paid by card.
    Neither guess is needed if staff answered "kept": the shifts then have that cash already.
    """
    adjusted, kept = list(shifts), kept_top_ups(views)
    open_at = {one.drawer.serial: at for at, one in enumerate(shifts) if one.drawer.z is None}
    for night, *_, body in adjustments:
        if body.gap == UNFINISHED_TOP_UP and body.subject in kept:
            continue
        part = nights[night - 1].part_of(body.serial) if body.serial and body.top_ups_minor else None
        is_closed = part is None or (part.close is not None and not part.close.by_manager)
        if body.reason is Reason.CORRECTION and body.top_ups_minor and rules_of(views.money_rules()).corrects_drawers:
            growth_minor, age, corrected = min(_correct_counts(adjusted, body, night), default=(0, 0, None))
            if corrected is not None and (growth_minor < 0 or is_closed):
                adjusted[-age] = corrected
                continue
        if body.gap == UNFINISHED_TOP_UP and views.archive_format.counts_late_top_ups:
            in_night = (fit for fit in _correct_counts(adjusted, body, night) if night in fit.shift.nights)
            best = min(in_night, default=None)
            if best is not None and best.growth_minor < 0:
                adjusted[-best.age] = best.shift
                continue
        if part is None or is_closed:
            continue
        if (at := open_at.setdefault(serial := str(body.serial), len(adjusted))) == len(adjusted):
            counts = [one.drawer.counted_minor or 0 for one in shifts if one.drawer.serial == serial]
            adjusted.append(DrawerShift(Drawer(part.device.name, serial, [0, *counts][-1], None, None, None), set()))
        shift = adjusted[at]
        drawer = replace(shift.drawer, expected_minor=shift.drawer.expected_minor + body.top_ups_minor)
        adjusted[at] = shift._replace(drawer=drawer, nights=shift.nights | {night}, bar=shift.bar or body.bar)
    return adjusted


def _correct_counts(
    shifts: Sequence[DrawerShift], correction: ManagerAdjustment, night: int
) -> Iterator[_CorrectedShift]:
    """Yield each of the till's counted shifts so far, as it would be with the correction."""
    for age, shift in enumerate(reversed(shifts), 1):
        drawer, used_in = shift.drawer, shift.nights
        if drawer.serial == str(correction.serial) and drawer.difference_minor is not None and min(used_in) <= night:
            expected_minor = drawer.expected_minor + correction.top_ups_minor
            difference_minor = drawer.difference_minor - correction.top_ups_minor
            corrected = replace(drawer, expected_minor=expected_minor, difference_minor=difference_minor)
            adjusted = shift._replace(drawer=corrected, late_minor=shift.late_minor + correction.top_ups_minor)
            yield _CorrectedShift(abs(difference_minor) - abs(drawer.difference_minor), age, adjusted)


def _has_earlier_logs(holdings: Holdings, log: MoneyLog) -> bool:
    """Return True if the money logs that the genesis lists are stored in full. An unknown log may be one."""
    return all(
        holdings.held_seq(head.log_id) >= head.seq
        or (head.log_id in holdings.geneses and holdings.geneses[head.log_id].lane is not Lane.MONEY)
        for head in log.genesis.known_heads
    )


def drawers_of_night(shifts: Iterable[DrawerShift], night: int) -> list[Drawer]:
    """Select the shifts that were in use during a night, and the earlier ones that are still not counted."""
    return [one for one, nights, *_ in shifts if min(nights) <= night and (one.z is None or night <= max(nights))]


def drawer_problems(
    drawers: Sequence[Drawer], closed: Container[str], wording: Wording, *, has_totals: bool
) -> Iterator[Problem]:
    """Yield the differences, and the uncounted drawers of the devices whose serials are in `closed`."""
    differences = [
        Problem(
            "drawer_difference",
            Severity.WARNING,
            drawer.device,
            f"The cash drawer at {drawer.device} is {wording.money(abs(amount))} {'short' if amount < 0 else 'over'} "
            f"(Z {drawer.z}).",
            _REVIEW if has_totals else _RECOUNT,
            amount,
            str(drawer.z),
            drawer.serial,
        )
        for drawer in drawers
        if (amount := drawer.difference_minor)
    ]
    uncounted = [
        Problem(
            "drawer_not_counted",
            Severity.WARNING,
            drawer.device,
            f"{drawer.device} has closed, but its cash drawer has not been counted. Expected: "
            f"{'unknown' if drawer.lacks_float else wording.money(drawer.expected_minor)}.",
            _COUNT,
            drawer.expected_minor,
            serial=drawer.serial,
        )
        for drawer in drawers
        if drawer.z is None and drawer.serial in closed
    ]
    yield from _largest(differences, "are short or over", wording)
    yield from _largest(uncounted, "at closed bars have not been counted", wording)


def _largest(problems: Sequence[Problem], predicate: str, wording: Wording) -> Iterator[Problem]:
    ordered = sorted(problems, key=lambda problem: -abs(problem.amount_minor or 0))
    listed = LISTED_MAX if len(ordered) > LISTED_MAX + 1 else len(ordered)
    yield from ordered[:listed]
    if rest := ordered[listed:]:
        subject, amount = f"{len(rest)} more drawers", sum(problem.amount_minor or 0 for problem in rest)
        text = f"{subject} {predicate}, {wording.money(amount)} in total. See the list of cash drawers."
        yield Problem(rest[0].code, Severity.WARNING, subject, text, rest[0].remedy, amount)
