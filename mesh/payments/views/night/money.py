"""Every amount in the night report (docs/spec/sales.md).

Sales and top-ups are those of the whole event or of one night. Drawers are always those of one night. Balances and
losses depend on a wristband's whole history, so they are always those of the event.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter

from msgspec import Struct

from mesh.core.kinds import SELLING, Role
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import SettleDoubts, advise
from mesh.payments.views.night.adjustments import adjusted_takings, night_adjustments, sum_adjustments
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.drawers import adjust_drawers, drawer_problems, drawer_shifts, drawers_of_night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.losses import list_losses, loss_problems, shorten_losses
from mesh.payments.views.night.missing_money import (
    MissingMoney,
    doubted_devices,
    find_missing_before_reissues,
    find_missing_money,
    sum_unposted_changes,
    unposted_amounts,
)
from mesh.payments.views.night.registers import LogTotals, read_registers
from mesh.payments.views.night.remedies import LOAD_REVOKED, at_office
from mesh.payments.views.night.report import (
    AdjustedTotals,
    Case,
    DeviceMoney,
    Drawer,
    EventTotals,
    Loss,
    MoneyPlaces,
    NightFigures,
    Problem,
    Severity,
)
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.sales.running_totals import Totals, add_up
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossAccount, LossReason
from mesh.payments.views.wristbands.risk import assess_event
from mesh.values import replace


class MoneySection(Struct, frozen=True):
    devices: Mapping[int, DeviceMoney]
    """By serial, for every selling device."""
    places: MoneyPlaces
    totals: EventTotals
    drawers: tuple[Drawer, ...]
    losses: tuple[Loss, ...]
    problems: tuple[Problem, ...]
    doubted: Mapping[int, int]
    """The newest night in which evidence of a device's missing entries turned up, by serial."""
    nights: tuple[NightFigures, ...]
    adjusted: AdjustedTotals


class _Amounts(Struct, frozen=True):
    """The additive amounts of the event or of one night."""

    stored: Sequence[LogTotals]
    missing: Mapping[int | None, MissingMoney]
    unsettled_missing_minor: int


class EventMoney:
    """Reads every wristband and register once, for the sections of any night. All money must have been folded.

    `unknown` has the serials of the registers whose entries a metered site does not download. Those are not missing.
    """

    def __init__(
        self,
        holdings: Holdings,
        nights: Sequence[Night],
        cases: Sequence[Case],
        wording: Wording,
        unknown: Collection[int] = (),
    ) -> None:
        self._unknown = unknown
        self._holdings = holdings
        self._nights = nights
        self._cases = cases
        self._wording = wording
        self._index = index = NightIndex(nights)
        reader = TapReader(holdings)
        self.wristbands = examine_wristbands(holdings, reader)
        self.unposted = self.wristbands.unposted
        registers = read_registers(holdings, self.unposted, index)
        logs = {log.log_id: log for of_register in registers.values() for log in of_register}
        missing = find_missing_money(holdings, reader, self.wristbands.with_gaps, logs)
        self._before_reissues = find_missing_before_reissues(holdings, reader, self.wristbands.replaced)
        losses = self.wristbands.losses
        if unknown:
            missing.pop(None, None)  # The logs without a known author are theirs too.
            for serial in unknown:
                missing.pop(serial, None)
                self._before_reissues.pop(serial, None)
            # A guest who topped up at another site looks overdrawn here.
            losses = [item for item in losses if item.loss.reason is not LossReason.MISSING_ENTRIES]
        stored = [part for log in logs.values() for part in log.nights]
        self.adjustments = night_adjustments(holdings.views, nights)
        stored += adjusted_takings(holdings, self.adjustments)
        self._amounts = _Amounts(stored, missing, _unsettled_missing_sales(holdings, missing))
        shifts = [shift for register in registers.values() for shift in drawer_shifts(holdings, register, index)]
        self.shifts = adjust_drawers(shifts, self.adjustments, nights, holdings.views)
        self._losses = list_losses(holdings, losses)
        self._other_unposted_minor = self._untrusted_top_ups_minor = 0
        if rules_of(holdings.views.money_rules()).reports_all_missing_taps:
            # Missing sales lower the balances, and are reported separately. Adding them back leaves the other taps.
            missing_sales_minor = sum(found.spent_minor for found in _of_readers(holdings, missing))
            balance_change_minor = sum_unposted_changes(reader.source, self.wristbands.uncertain())
            self._other_unposted_minor = balance_change_minor + missing_sales_minor
            self._untrusted_top_ups_minor = self.wristbands.untrusted_top_ups_minor

    def section(self, number: int, *, night_only: bool = False) -> MoneySection:
        """Return the amounts for a night. With `night_only`, the sales and top-ups of other nights are left out."""
        holdings = self._holdings
        wording = self._wording
        wristbands = self.wristbands
        event = self._amounts
        amounts = _restrict(event, self._index, number) if night_only else event
        drawers = drawers_of_night(self.shifts, number)
        closed = _closed_devices(holdings, self._nights[number - 1])
        places = _places(holdings, amounts, wristbands.balance_minor)
        doubted = doubted_devices(event.missing, self._index)
        unposted = dict(self._unposted_problems(doubted))
        unattributed: Iterable[Problem] = ()
        if not self._unknown:  # The gap before a record may consist of other sites' taps, whoever wrote that record.
            unattributed = _unattributed_problems(holdings, event.missing, self._before_reissues, unposted, wording)
        rules = holdings.views.money_rules()
        return MoneySection(
            devices=_money_by_device(holdings, amounts),
            places=places,
            totals=self._totals(amounts, places),
            drawers=tuple(drawers),
            losses=tuple(shorten_losses(self._losses)),
            problems=(
                *drawer_problems(drawers, closed, wording, has_totals=holdings.views.takings.latest() is not None),
                *loss_problems(self._losses, self._cases, wording, rules, self._untrusted_top_ups_minor),
                *unposted.values(),
                *unattributed,
            ),
            doubted=doubted,
            nights=tuple(_night_figures(night, event.stored) for night in self._nights),
            adjusted=sum_adjustments(
                holdings.views, self.adjustments, number if night_only else None, wristbands.expired.total()
            ),
        )

    def _totals(self, amounts: _Amounts, places: MoneyPlaces) -> EventTotals:
        stored = _sum_stored(amounts.stored)
        sales_minor = places.at_bars_minor + places.on_phones_minor + places.at_gateway_minor + places.in_ledger_minor
        balances_minor = Counter[str]()
        for loss in self._losses:
            balances_minor[loss.account] += loss.amount_minor
        # Guests paid these in, so they are not lost (spec/money.md, "At risk and lost").
        credited_minor = sum(loss.amount_minor for loss in self._losses if loss.reason in TOP_UP_REASONS)
        risk = assess_event((case.at_risk_minor for case in self._cases), balances_minor, credited_minor)
        other_unposted_minor = self._other_unposted_minor
        if rules_of(self._holdings.views.money_rules()).reports_all_missing_taps:
            # Balances are always those of the event, so they are also lower by the missing sales of other nights.
            other_nights_minor = self._amounts.unsettled_missing_minor - amounts.unsettled_missing_minor
            other_unposted_minor -= other_nights_minor
        return EventTotals(
            at_risk_minor=risk.at_risk_minor,
            lost_minor=risk.lost_minor,
            suspense_minor=balances_minor[LossAccount.SUSPENSE],
            credited_top_ups_minor=credited_minor,
            other_sales_minor=stored.other_sales_minor,
            missing_sales_minor=sales_minor - stored.sales_minor,
            bank_payouts_minor=self.wristbands.bank_payouts_minor,
            donations_minor=self.wristbands.donations_minor,
            other_unposted_minor=other_unposted_minor,
            untrusted_top_ups_minor=self._untrusted_top_ups_minor,
            crew_allowances_minor=self.wristbands.crew_allowances_minor,
        )

    def _unposted_problems(self, doubted: Mapping[int, int]) -> Iterator[tuple[int, Problem]]:
        """Yield the serial and the problem of each device with missing taps that nobody waits for."""
        views = self._holdings.views
        amounts = unposted_amounts(views, self._amounts.missing, self._before_reissues)
        written_off = {
            part.device.serial
            for night in self._nights
            for part in night.devices
            if part.write_off and night.number >= min(part.current_night, doubted.get(part.device.serial, 0))
        }
        for device in views.devices.all():
            amount = amounts[device.serial]
            is_given_up = device.serial in written_off or device.serial in views.trust.revocations
            if amount and is_given_up:
                text = f"Wristbands show at least {self._wording.money(amount)} in unposted taps of {device.name}."
                remedy = advise("If its entries are lost, ", at_office(SettleDoubts()))
                problem = Problem("unposted_taps", Severity.WARNING, device.name, text, remedy, amount)
                yield device.serial, replace(problem, serial=str(device.serial))


def _closed_devices(holdings: Holdings, night: Night) -> set[str]:
    """Return the serials of the devices from which no further drawer count can arrive for a night."""
    closed = set()
    for part in night.devices:
        if part.close is None:
            continue
        # A close can arrive before the count that preceded it.
        if part.write_off or all(holdings.held_seq(log) >= seq for log, seq in part.known.items()):
            closed.add(str(part.device.serial))
    return closed


def _restrict(amounts: _Amounts, index: NightIndex, number: int) -> _Amounts:
    """Keep one night's amounts (spec/sales.md, "One night").

    Acknowledged sales that are not stored count in their log's last night. Wristband records and unknown logs name no
    night, so they count in the newest.
    """
    is_newest = number == index.newest

    def in_night(found: MissingMoney) -> MissingMoney:
        settled = {
            log_id: amount_minor
            for log_id, amount_minor in found.settled.items()
            if index.night_of(log_id, ENTRY_SEQ_MAX) == number
        }
        if is_newest:
            return replace(found, settled=settled)
        return MissingMoney(settled=settled)

    return _Amounts(
        stored=[part for part in amounts.stored if part.night == number],
        missing={serial: in_night(found) for serial, found in amounts.missing.items()},
        unsettled_missing_minor=amounts.unsettled_missing_minor if is_newest else 0,
    )


def _sum_stored(parts: Iterable[LogTotals]) -> Totals:
    return add_up(totals for part in parts for totals in (part.settled, part.unsettled))


def _night_figures(night: Night, stored: Iterable[LogTotals]) -> NightFigures:
    totals = _sum_stored(part for part in stored if part.night == night.number)
    return NightFigures(
        night.number, night.is_corrections, totals.sales_minor, totals.top_ups_minor, totals.credits_minor
    )


def _money_by_device(holdings: Holdings, amounts: _Amounts) -> dict[int, DeviceMoney]:
    by_serial: defaultdict[int, list[LogTotals]] = defaultdict(list)
    for part in amounts.stored:
        by_serial[part.serial].append(part)
    return {
        device.serial: _device_money(by_serial[device.serial], amounts.missing.get(device.serial, MissingMoney()))
        for device in holdings.views.devices.all()
        if device.roles & SELLING
    }


def _device_money(parts: Sequence[LogTotals], missing: MissingMoney) -> DeviceMoney:
    stored = _sum_stored(parts)
    return DeviceMoney(
        held_minor=stored.recorded_minor,
        unsettled_minor=sum(part.unsettled.recorded_minor for part in parts),
        missing_minor=missing.at_least_minor,
        sales_minor=stored.sales_minor,
        top_ups_minor=stored.top_ups_minor,
        credits_minor=stored.credits_minor,
    )


def _places(holdings: Holdings, amounts: _Amounts, on_wristbands_minor: int) -> MoneyPlaces:
    """Count each sale once, at the furthest place that it has reached (spec/sales.md, "The night report")."""
    settled = add_up(part.settled for part in amounts.stored)
    unsettled = add_up(part.unsettled for part in amounts.stored)
    carried = add_up(part.carried for part in amounts.stored)

    def by_place(amount_of: Callable[[Totals], int]) -> tuple[int, int, int, int]:
        # Only a gateway knows what it has. Elsewhere, those amounts count as being at bars or on phones.
        if Role.GATEWAY in holdings.certificate.roles:
            return 0, 0, amount_of(unsettled), amount_of(settled)
        return amount_of(unsettled) - amount_of(carried), amount_of(carried), 0, amount_of(settled)

    at_bars_minor, on_phones_minor, at_gateway_minor, in_ledger_minor = by_place(attrgetter("sales_minor"))
    return MoneyPlaces(
        on_wristbands_minor=on_wristbands_minor,
        at_bars_minor=at_bars_minor + amounts.unsettled_missing_minor,
        on_phones_minor=on_phones_minor,
        at_gateway_minor=at_gateway_minor,
        in_ledger_minor=in_ledger_minor + sum(found.settled_minor for found in amounts.missing.values()),
        top_ups_minor=settled.top_ups_minor + unsettled.top_ups_minor,
        unsettled_top_ups_minor=unsettled.top_ups_minor,
        credits=by_place(attrgetter("credits_minor")),
    )


def _of_readers(holdings: Holdings, missing: Mapping[int | None, MissingMoney]) -> list[MissingMoney]:
    readers = {device.serial for device in holdings.views.devices.all() if Role.READER in device.roles}
    return [found for serial, found in missing.items() if serial in readers]


def _unsettled_missing_sales(holdings: Holdings, missing: Mapping[int | None, MissingMoney]) -> int:
    """Return the spending that wristbands show, less any that the ledger may have. A till's debits are payouts."""
    spent_minor = sum(max(0, found.spent_minor - found.settled_minor) for found in _of_readers(holdings, missing))
    # An acknowledged log whose device is unknown here may contain any of those sales.
    unknown_logs = missing.get(None, MissingMoney())
    return max(0, spent_minor - unknown_logs.settled_minor)


def _unattributed_problems(
    holdings: Holdings,
    missing: Mapping[int | None, MissingMoney],
    before_reissues: Counter[int],
    given_up: Container[int],
    wording: Wording,
) -> Iterator[Problem]:
    """Yield one problem for the taps that no device's `missing_minor` includes, unless the ledger may have them."""
    amounts = Counter[str]()
    for device in holdings.views.devices.all():
        if device.serial in given_up:
            continue
        amounts[device.name] += before_reissues[device.serial]
        found = missing.get(device.serial)
        if found is not None and not found.settled_minor:
            attributed_minor = found.debits_minor + found.credits_minor
            amounts[device.name] += found.shown_minor - attributed_minor
    if names := [name for name, amount in amounts.most_common() if amount]:
        subject = names[0] if len(names) == 1 else f"{names[0]} and {len(names) - 1} more"
        text = (
            f"Wristbands show at least {wording.money(amounts.total())} in taps that have not synced. "
            f"They were last tapped at {subject}."
        )
        remedy = "Connect the bars that have not synced, or send a courier. This then clears."
        revoked = holdings.views.trust.revocations
        if any(device.name in names and device.serial in revoked for device in holdings.views.devices.all()):
            remedy += f" A revoked bar cannot sync. If you have it, {LOAD_REVOKED}."
        yield Problem("missing_taps", Severity.WARNING, subject, text, remedy, amounts.total())
