"""The headline of a night's report, and the problems that concern the night rather than one device."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from mesh.core.text import format_count
from mesh.payments.remedies import EndEvent, Enrol, Publish, advise
from mesh.payments.views.night.bars import SETTLE
from mesh.payments.views.night.division import DeviceProgress, NightProgress
from mesh.payments.views.night.phase import NightTiming, Phase
from mesh.payments.views.night.remedies import Remedies, at_office
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.night.wording import Wording

CLOSES_APART_MS: Final = 6 * 3600 * 1000
"""A bar that closed this long before another may have been closed in error, or on another day."""
_NAMES_MAX: Final = 3
_OUT_OF_SERVICE: Final = (DeviceState.RETIRED, DeviceState.REVOKED, DeviceState.WRITTEN_OFF)


class Verdict(Struct, frozen=True):
    """`later` has the corrections, if the report is about the whole event."""

    progress: NightProgress
    timing: NightTiming
    earlier: Sequence[NightProgress]
    later: Sequence[NightProgress] = ()

    @property
    def is_complete(self) -> bool:
        return all(one.is_complete for one in (*self.earlier, self.progress, *self.later))

    def headline(self) -> str:
        devices, night = self.progress.devices, self.progress.night
        if not devices:
            return "No registers found"
        if self._lacks_other_sites:
            known = _known_devices(self.progress)
            if not known:
                return "All registers are at other sites, and unknown here"
            return f"{_count_registers(known, self.timing)} at this site; other sites are unknown"
        if not all(device.is_complete for device in devices):
            return _count_registers(devices, self.timing)
        if not all(one.is_complete for one in self.earlier):
            return "An earlier night is incomplete"
        if not self.is_complete:
            return "A manager's decision is not settled" if self._is_deciding else "A correction is not settled"
        return "All corrections are settled" if night.is_corrections else f"Night {night.number} is complete"

    def problems(self, wording: Wording, remedies: Remedies) -> Iterator[Problem]:
        if not self.progress.devices:
            text = "This device has no record of any reader or till."
            sync = Publish().phrase("and run at the office: {}", "or sync if this office was restored.")
            remedy = advise(Enrol().offer("Enrol them, "), sync)
            yield Problem("no_bars", Severity.BLOCKING, "", text, remedy)
        for number in (one.night.number for one in self.earlier if self._is_overdue(one)):
            text, remedy = f"Night {number} is still incomplete.", advise("To see why, ", remedies.show(number))
            yield Problem("earlier_night", Severity.BLOCKING, f"night {number}", text, remedy)
        if self._is_deciding and not self._lacks_other_sites:  # A metered site may miss the acknowledgement.
            text = "A manager's decision or revocation has not reached the ledger."
            yield Problem("unsettled", Severity.BLOCKING, "the office", text, SETTLE)
        yield from self._corrections(remedies)
        yield from self._not_opened(remedies)
        yield from self._later_sales(remedies)
        yield from self._closes_apart(wording, remedies)

    def _is_overdue(self, night: NightProgress) -> bool:
        """Return True if an earlier night waits for more than unknown registers and closes that are settling."""
        awaited = [bar for bar in night.devices if not bar.is_complete]
        if not awaited:
            return not night.is_complete
        return not all(bar.state is DeviceState.UNKNOWN or self.timing.is_settling(bar) for bar in awaited)

    @property
    def _lacks_other_sites(self) -> bool:
        return any(device.state is DeviceState.UNKNOWN for device in self.progress.devices)

    @property
    def _is_deciding(self) -> bool:
        return any(one.unsettled_decisions for one in (self.progress, *self.later))

    def _corrections(self, remedies: Remedies) -> Iterator[Problem]:
        for one in self.later:
            is_in, subject = all(device.is_complete for device in _known_devices(one)), _names(one.devices, remedies)
            text = f"{subject} recorded corrections after the event{'' if is_in else ', and some are not settled'}."
            severity = Severity.WARNING if is_in else Severity.BLOCKING
            remedy = advise("To see them, ", remedies.show(one.night.number))
            entries = sum(sum(part.known.values()) for part in one.night.devices)
            yield Problem("corrections", severity, subject, text, remedy, occurrence=str(entries))

    def _not_opened(self, remedies: Remedies) -> Iterator[Problem]:
        """Late business at one bar begins a night, for which the others may have been packed away."""
        number = self.progress.night.number
        if unopened := [one for one in self.progress.devices if self.timing.is_late_to_open(one)]:
            subject, verb = _names(unopened, remedies), "has" if len(unopened) == 1 else "have"
            text = f"{subject} closed night {number - 1}, and {verb} not reported opening night {number}."
            if self.timing.phase is Phase.SELLING:
                remedy = "If a register is already selling, connect it or send a courier there."
                yield Problem("not_opened", Severity.WARNING, subject, text, remedy, occurrence=str(number))
                return
            write_off = remedies.write_off((one.part.device for one in unopened), number)
            remedy = advise(
                "Start each register that is in use, and close the night there. For the others, ", write_off
            )
            yield Problem("not_opened", Severity.BLOCKING, subject, text, remedy)
            if 2 * len(unopened) >= len(self.progress.devices):
                text = f"Night {number} may have been started by a late sale or payout."
                remedy = advise(f"If the event ended with night {number - 1}, ", at_office(EndEvent(night=number - 1)))
                yield Problem("late_business", Severity.WARNING, f"night {number}", text, remedy)

    def _later_sales(self, remedies: Remedies) -> Iterator[Problem]:
        following = self.progress.night.number + 1
        later = [one for one in self.progress.devices if one.part.has_later_sales and not one.part.is_reopened]
        if later and not self.later:
            subject = _names(later, remedies)
            text, remedy = f"{subject} also sold after this night.", advise("To see that, ", remedies.show(following))
            yield Problem("later_sales", Severity.WARNING, subject, text, remedy)

    def _closes_apart(self, wording: Wording, remedies: Remedies) -> Iterator[Problem]:
        """Clocks only advise. Once a bar has left the night, it can no longer sell in it."""
        number = self.progress.night.number
        closed = [
            (one.part.close.time_ms, one)
            for one in self.progress.devices
            if one.part.close is not None and one.part.close.night == number and not one.part.close.by_manager
        ]
        last_ms = max((time_ms for time_ms, _ in closed), default=0)
        early = [one for ms, one in closed if last_ms - ms >= CLOSES_APART_MS and one.part.current_night <= number]
        if early and self.timing.phase is not Phase.SELLING:
            subject, hours = _names(early, remedies), CLOSES_APART_MS // 3_600_000
            text = f"{subject} closed more than {hours} hours before the last bar did, at {wording.clock(last_ms)}."
            remedy = "If anything was sold there since, connect the reader and close the night again."
            yield Problem("closes_apart", Severity.WARNING, subject, text, remedy)


def _known_devices(night: NightProgress) -> list[DeviceProgress]:
    return [device for device in night.devices if device.state is not DeviceState.UNKNOWN]


def _count_registers(devices: Sequence[DeviceProgress], timing: NightTiming) -> str:
    """A bar that awaits its courier is not silent. It counts as open once it has made contact."""
    states = Counter(device.state for device in devices)
    total = len(devices) - sum(states[state] for state in _OUT_OF_SERVICE)
    for presence in (timing.presence(device) for device in devices if device.state is DeviceState.SILENT):
        if presence.awaits_courier:
            states.update({DeviceState.SILENT: -1, DeviceState.ACTIVE: int(presence.heard_ms is not None)})
    if states[DeviceState.CLOSED] >= states[DeviceState.ACTIVE]:
        number, total, predicate = sum(device.is_complete for device in devices), len(devices), "accounted for"
    elif states[DeviceState.SILENT]:
        number, predicate = states[DeviceState.SILENT], "silent"
    else:
        number, predicate = states[DeviceState.ACTIVE], "open"
    verb = "is" if 1 in {number, total} else "are"
    return f"{number} of {format_count(total, 'register')} {verb} {predicate}"


def _names(devices: Sequence[DeviceProgress], remedies: Remedies) -> str:
    if len(devices) > _NAMES_MAX:
        return f"{len(devices)} registers"
    *first, last = (remedies.label(one.part.device) for one in devices)
    return f"{', '.join(first)} and {last}" if first else last
