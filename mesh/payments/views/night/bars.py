"""Describe each selling device of a night for the operator: its state, the problem, and the next step."""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

from mesh.core.kinds import Role
from mesh.payments.remedies import Revoke, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import OPEN_STATES, DeviceProgress
from mesh.payments.views.night.phase import NightTiming, Phase
from mesh.payments.views.night.remedies import LOAD_REVOKED, Remedies, at_office
from mesh.payments.views.night.report import DeviceMoney, Presence, Problem, SellingDevice, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.payments.views.night.wording import Wording
from mesh.values import replace

SETTLE: Final = "Keep a gateway running, and check its connection to the settlement service."


class BarDescription(Struct, frozen=True):
    """One device's row and problem in the report of night `night`."""

    night: int
    progress: DeviceProgress
    timing: NightTiming
    money: DeviceMoney
    wording: Wording
    remedies: Remedies

    @property
    def presence(self) -> Presence:
        return self.timing.presence(self.progress)

    @property
    def awaits_courier(self) -> bool:
        """True if the bar is silent only because its next courier is not due yet."""
        part = self.progress.part
        is_routine = (self.timing.phase is Phase.SELLING or not part.is_reopened) and part.current_night <= self.night
        return self.progress.state is DeviceState.SILENT and self.presence.awaits_courier and is_routine

    def row(self) -> SellingDevice:
        progress, part = self.progress, self.progress.part
        return SellingDevice(
            name=part.device.name,
            serial=str(part.device.serial),
            state=progress.state,
            is_complete=progress.is_complete,
            closed_ms=None if part.close is None else part.close.time_ms,
            missing_entries=progress.missing_entries,
            unsettled_entries=progress.unsettled_entries,
            has_later_sales=part.has_later_sales,
            presence=self.presence,
            money=self.money,
            action=self._action(),
            label=self._name,
            is_till=Role.TILL in part.device.roles,
        )

    def problem(self) -> Problem | None:
        """Return what is wrong with the device. Bars that have not opened share one problem instead."""
        progress, part = self.progress, self.progress.part
        match progress.state:
            case DeviceState.UNKNOWN:
                return None
            case DeviceState.WRITTEN_OFF:
                return self._written_off()
            case state if state in OPEN_STATES and part.close is not None:
                return self._unconfirmed()
            case DeviceState.RETIRED:
                text = f"{self._name} is retired, but has not closed night {self.night}{self._at_least}."
                if self.presence.awaits_courier:
                    text += " The next courier may bring more of its sales."
                write_off = self.remedies.write_off([part.device], None)
                remedy = advise("If it still works, start it and close the night. Otherwise ", write_off)
                return self._blocking("retired", text, remedy)
            case DeviceState.SILENT if not self.awaits_courier:
                return self._silent()
            case DeviceState.ACTIVE if part.current_night > self.night:
                text = f"{self._name} is in night {part.current_night}, but has not closed night {self.night}."
                return self._blocking("not_closed", text, self._close())
            case DeviceState.ACTIVE if part.is_reopened and self.timing.phase is not Phase.SELLING:
                text = f"{self._name} has sold since it closed night {self.night}."
                return self._blocking("reopened", text, self._close())
            case DeviceState.CLOSED | DeviceState.REVOKED if progress.is_lacking:
                return None if progress.missing_entries and self.timing.is_settling(progress) else self._lacking()
            case _:
                return None

    def _action(self) -> str | None:
        if self.progress.state is DeviceState.UNKNOWN:
            return None
        if (problem := self.problem()) is not None and (self.progress.is_complete or problem.code != "written_off"):
            return problem.remedy
        if self.timing.phase is not Phase.CLOSING:
            needs_manager = not self.progress.part.numbers_nights and self.timing.offers_closing(self.progress)
            is_active = self.progress.state is DeviceState.ACTIVE
            return self._close() if is_active and (needs_manager or self._is_behind) else None
        if self.progress.state in OPEN_STATES and self.presence.awaits_courier:
            return "When it has stopped selling, close the night there. Then send a courier."
        if self.progress.state is DeviceState.NOT_OPENED:
            return self._or_write_off("Start it and close the night.", "it is not in use")
        if self.progress.state in OPEN_STATES:
            return self._close()
        return SETTLE if self.progress.unsettled_entries else None

    def _close(self) -> str:
        """Return how a running device closes this night. Typing `close` in a later night would close that one."""
        part = self.progress.part
        close_for = self.remedies.close_for(part.device, self.night)
        if part.current_night > self.night:
            return advise("Closing its current night will close this one too. To do that now, ", close_for)
        if not part.numbers_nights:  # Its logs are all of 0.2a or earlier, so no close in them names this night.
            return advise("When it has stopped selling and has synced, ", close_for)
        if part.close is None and part.is_reopened:
            return "When it has stopped selling, close the night there again (type 'close')."
        if self._is_behind:
            return f"It is still in night {part.current_night}: type 'close' there, and again at the end of this night."
        if not part.has_opened and part.current_night < self.night:  # Readers do not follow an earlier release's sale.
            return f"If it is still in night {self.night - 1}, type 'open' there. Then close the night."
        return "When it has stopped selling, close the night there."

    @property
    def _is_behind(self) -> bool:
        part = self.progress.part
        return part.numbers_nights and 0 < part.current_night < self.night and part.has_opened and not part.spans

    @property
    def _fetch(self) -> str:
        if self.progress.state is DeviceState.REVOKED:
            return "Load its directory at the office with 'tapmesh device load'"
        return "Connect it, or send a courier there"

    def _silent(self) -> Problem:
        part, heard_ms = self.progress.part, self.presence.heard_ms
        if heard_ms is None:
            text = f"{self._name} has made no contact yet{self._at_least}.{self._reached}"
            return self._blocking("silent", text, self._or_write_off(f"{self._fetch}.", "it is unused"))
        reopened = " It has sold since it closed." if part.is_reopened else ""
        since = self.wording.clock(heard_ms)
        text = f"{self._name} has been silent since {since}{self._at_least}.{reopened}{self._reached}"
        if (due_ms := self.presence.courier_due_ms) is not None and not self.presence.awaits_courier:
            text += f" A courier was due by {self.wording.clock(due_ms)}."
        if not self.timing.offers_closing(self.progress):
            return self._blocking("silent", text, f"Check its power. {self._fetch}.")
        if not part.numbers_nights or part.current_night > self.night:
            return self._blocking("silent", text, advise("Check its power and its connection. ", self._close()))
        steps = f"Check its power, and close the night there. {self._fetch}. If it is missing or stolen, revoke it."
        remedy = self._or_write_off(steps, "it is dead and you have it")
        return self._blocking("silent", text, remedy)

    def _unconfirmed(self) -> Problem:
        text = (
            f"{self._name} has not confirmed its close since another bar reopened night {self.night}. If nobody opened "
            f"the next night, it may have sold more{self._at_least}."
        )
        if self.progress.state is DeviceState.ACTIVE:
            close_for = self.remedies.close_for(self.progress.part.device, self.night)
            return self._blocking("unconfirmed", text, advise("If it has synced, and still has not, ", close_for))
        step = "Start it. Connect it, or send a courier there and back."
        return self._blocking("unconfirmed", text, self._or_write_off(step, "it has sold nothing since"))

    def _lacking(self) -> Problem:
        state, missing = self.progress.state, self.progress.missing_entries
        if missing:
            text = f"{self._name} is {state}, but {_entries(missing)} not synced{self._at_least}.{self._reached}"
            remedy = self._or_write_off(f"{self._fetch}.", "the entries are lost")
            return self._blocking("entries_missing", text, remedy)
        if self.progress.is_forked:
            text = f"{self._name} has closed, but its log has conflicting entries (a fork){self._at_least}."
            return self._blocking("log_without_end", text, advise("Stop any copy of it, and ", self._write_off))
        text = f"{self._name} has closed, but some of its payments appear not to have synced{self._at_least}."
        remedy = self._or_write_off("Connect it, and close it again if it has sold since.", "the entries are lost")
        return self._blocking("entries_missing", text, remedy)

    def _written_off(self) -> Problem | None:
        """A device that was lost earlier is no news in a night in which it has nothing."""
        part = self.progress.part
        if part.write_off is None or (part.write_off.is_for_good and 0 < part.current_night < self.night):
            return None
        reason = f" ({part.write_off.reason})" if part.write_off.reason else ""
        text = f"{self._name} is written off{reason}{self._at_least}."
        remedy = f"If it turns up, its sales still count: start it or, if it is revoked, {LOAD_REVOKED}."
        return replace(self._blocking("written_off", text, remedy), severity=Severity.WARNING)

    def _or_write_off(self, step: str, condition: str) -> str:
        """A manager who revokes a device has started to close it."""
        is_offered = self.timing.offers_closing(self.progress) or self.progress.state is DeviceState.REVOKED
        return advise(f"{step} If {condition}, ", self._write_off) if is_offered else step

    def _blocking(self, code: str, text: str, remedy: str) -> Problem:
        device, missing_minor = self.progress.part.device, self.money.missing_minor or None
        return Problem(code, Severity.BLOCKING, device.name, text, remedy, missing_minor, serial=str(device.serial))

    @property
    def _name(self) -> str:
        return self.remedies.label(self.progress.part.device)

    @property
    def _write_off(self) -> str:
        return self.remedies.write_off([self.progress.part.device], self.night)

    @property
    def _at_least(self) -> str:
        missing_minor = self.money.missing_minor
        return f", with at least {self.wording.money(missing_minor)} missing" if missing_minor else ""

    @property
    def _reached(self) -> str:
        contact = self.presence.reached_by
        return "" if contact is None else f" Last contact: {contact.name} at {self.wording.clock(contact.time_ms)}."


def unsettled_problems(bars: Iterable[SellingDevice]) -> Iterator[Problem]:
    """Yield one problem for all bars that have finished, but whose entries the ledger has not acknowledged."""
    if waiting := [bar for bar in bars if bar.unsettled_entries and bar.state not in OPEN_STATES]:
        subject = waiting[0].name if len(waiting) == 1 else f"{len(waiting)} registers"
        text = f"{subject}: {_entries(sum(bar.unsettled_entries for bar in waiting))} not been settled yet."
        amount = sum(bar.money.unsettled_minor for bar in waiting)
        yield Problem("unsettled", Severity.BLOCKING, subject, text, SETTLE, amount or None)


def retired_ledger_problems(views: DeviceViews, remedies: Remedies) -> Iterator[Problem]:
    """Only a revocation stops the bars from waiting for a ledger's acknowledgements."""
    for service in views.receipts.services():
        if views.closes.is_retired(service.serial):
            text = (
                f"The ledger {remedies.label(service)} is retired, but bars still wait for it. Until it is revoked, "
                "new sales do not count as settled, and offline limits do not renew."
            )
            remedy = advise("Once it has stopped for good, ", at_office(Revoke(service.fingerprint)))
            yield Problem("retired_ledger", Severity.WARNING, service.name, text, remedy)


def _entries(number: int) -> str:
    return "1 entry has" if number == 1 else f"{number:,} entries have"
