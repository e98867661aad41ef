"""Describe each selling device of a night for the operator: its state, the problem, and the next step."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from typing import Final

from mesh.views.night.completeness import DeviceProgress
from mesh.views.night.report import DeviceMoney, DeviceState, Presence, Problem, SellingDevice, Severity
from mesh.views.night.wording import Wording

_CLOSE: Final = "At the end of the night, type 'close' there."
_SETTLE: Final = "Keep a gateway running, and check its uplink."


def describe_bar(
    progress: DeviceProgress, presence: Presence, money: DeviceMoney, wording: Wording
) -> tuple[SellingDevice, Problem | None]:
    part, problem = progress.part, _problem(progress, presence, money, wording)
    routine = _CLOSE if progress.state is DeviceState.ACTIVE else _SETTLE if progress.unsettled_entries else None
    row = SellingDevice(
        name=part.device.name,
        serial=str(part.device.serial),
        state=progress.state,
        is_complete=progress.is_complete,
        closed_ms=None if part.close is None else part.close.time_ms,
        missing_entries=progress.missing_entries,
        unsettled_entries=progress.unsettled_entries,
        has_later_sales=part.has_later_sales,
        presence=presence,
        money=money,
        action=routine if problem is None else problem.remedy,
    )
    return row, problem


def _problem(progress: DeviceProgress, presence: Presence, money: DeviceMoney, wording: Wording) -> Problem | None:
    part, name, contact = progress.part, progress.part.device.name, presence.reached_by
    write_off, severity = f"tapmesh night write-off {shlex.quote(name)} --tonight", Severity.BLOCKING
    at_least = f", with at least {wording.money(money.missing_minor)} missing" if money.missing_minor else ""
    reached = "" if contact is None else f" Last reached by {contact.name} at {wording.clock(contact.time_ms)}."
    match progress.state:
        case DeviceState.SILENT if presence.heard_ms is not None:
            code, text = "silent", f"{name} is silent since {wording.clock(presence.heard_ms)}{at_least}.{reached}"
            remedy = "Check its power, and send someone there with a phone."
        case DeviceState.SILENT:
            code, text = "silent", f"{name} has never been heard from{at_least}.{reached}"
            remedy = f"Send someone there with a phone. If it is unused: {write_off}"
        case DeviceState.WRITTEN_OFF if part.write_off is not None:
            reason = f" ({part.write_off.body.reason})" if part.write_off.body.reason else ""
            code, text, severity = "written_off", f"{name} is written off{reason}{at_least}.", Severity.WARNING
            remedy = "If it turns up, start it: its sales still count."
        case DeviceState.CLOSED | DeviceState.REVOKED if progress.missing_entries:
            lacking = f"{_entries(progress.missing_entries)} not arrived"
            code, text = "entries_missing", f"{name} is {progress.state}, but {lacking}{at_least}.{reached}"
            remedy = "Keep it running, and connect it or send someone there with a phone."
        case DeviceState.CLOSED if progress.unaccounted_logs:
            code, text = "log_without_end", f"{name} has closed, but it lost its disk or was copied{at_least}."
            remedy = f"Close any copy, and see 'tapmesh device history'. If the rest is lost: {write_off}"
        case _:
            return None
    return Problem(code, severity, name, text, remedy, money.missing_minor or None)


def unsettled_problems(bars: Iterable[SellingDevice]) -> Iterator[Problem]:
    """Yield one problem for all bars that have finished, but whose entries the ledger has not acknowledged."""
    open_states = {DeviceState.ACTIVE, DeviceState.SILENT}
    if waiting := [bar for bar in bars if bar.unsettled_entries and bar.state not in open_states]:
        subject = waiting[0].name if len(waiting) == 1 else f"{len(waiting)} bars"
        text = f"From {subject}, {_entries(sum(bar.unsettled_entries for bar in waiting))} not reached the ledger."
        amount = sum(bar.money.unsettled_minor for bar in waiting)
        yield Problem("unsettled", Severity.BLOCKING, subject, text, _SETTLE, amount or None)


def _entries(number: int) -> str:
    return "1 entry has" if number == 1 else f"{number:,} entries have"
