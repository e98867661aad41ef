"""Define bars, and move registers between them. Each action returns what it did, or raises `LocalError`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from mesh.core.device_name import check_device_name, plain_name, same_device_name
from mesh.core.kinds import SELLING, Role
from mesh.errors import LocalError
from mesh.limits import NAME_BYTES_MAX, NIGHTS_MAX
from mesh.office.manager import open_manager
from mesh.office.state import OfficeState
from mesh.office.traders.book import TraderBook
from mesh.office.venue import append_edit
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_BARS
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.bars import NO_BARS, OPTIONAL_METHODS, Bar, Bars, Placement
from mesh.payments.views.lists.bar_names import BarNames
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.remedies import Refusal, UseNewestRules, advise, option
from mesh.shell.identity.authority import MANAGER_DIRECTORY

DEFAULT_METHODS: Final = frozenset(OPTIONAL_METHODS) - {PaymentMethod.CASH}
METHOD_NAMES: Final = {method.name.lower(): method for method in OPTIONAL_METHODS}


def describe_methods(bar: Bar) -> str:
    return ", ".join(["wristband", *(name for name, method in METHOD_NAMES.items() if method in bar.methods)])


async def set_bar(
    venue: Path,
    name: str,
    registers: Sequence[str] = (),
    methods: Collection[PaymentMethod] | None = None,
    from_night: int | None = None,
) -> list[str]:
    """Create or change a bar, and move these registers to it. Without `methods`, it keeps its own."""
    if check_device_name(name := plain_name(name)) is not None:
        raise LocalError(f"a bar's name must be one line of 1 to {NAME_BYTES_MAX} bytes; nothing was changed")
    async with _editing(venue) as edit:
        if (old := edit.bars.get(name)) is None and not same_device_name(other := edit.bars.bar_of(name), name):
            raise LocalError(f"{name} is a register of {other}, so choose another name. Nothing was changed")
        bar = old or Bar(name, DEFAULT_METHODS)
        bar = bar if methods is None else replace(bar, methods=frozenset(methods))
        if bar != old:
            edit.records.append(bar)
            edit.lines.append(f"{bar.name} takes: {describe_methods(bar)}.")
        for register in registers:
            edit.move(edit.find_register(register), bar.name, from_night)
        edit.lines += edit.describe_tills(bar)
    return edit.lines


async def move_register(venue: Path, register: str, bar: str, from_night: int | None = None) -> list[str]:
    """Move a register to an existing bar, or out of its bar if `bar` is empty."""
    async with _editing(venue) as edit:
        register = edit.find_register(register)
        edit.move(register, edit.find_bar(bar).name if bar else register, from_night)
        edit.lines += edit.describe_tills(edit.find_bar(bar)) if bar else ()
    return edit.lines


async def place_new_register(venue: Path, name: str, roles: Collection[Role], bar: str) -> None:
    """Place a register before it is enrolled, so that its bootstrap bundle has its bar."""
    if SELLING.isdisjoint(roles):
        raise LocalError("only a device that sells or tops up can be in a bar; nothing was changed")
    if (problem := check_device_name(name)) is not None:
        raise LocalError(problem)
    async with _editing(venue) as edit:
        if name in edit.registers:
            raise LocalError(f"there already is a register named {name!r}; nothing was changed")
        edit.move(name, edit.find_bar(bar).name, None)


async def remove_bar(venue: Path, name: str) -> list[str]:
    """Remove a bar without registers. Reports keep its sales."""
    async with _editing(venue) as edit:
        bar = edit.find_bar(name)
        if others := [one for one in edit.bars.registers(bar.name, edit.registers) if not edit.bars.get(one)]:
            raise LocalError(f"{bar.name} still has registers: {', '.join(others)}. Move them first")
        if leaving := [
            one for one in edit.registers if edit.bars.bar_of(one, edit.night) == bar.name and not edit.bars.get(one)
        ]:
            raise LocalError(f"{bar.name} keeps these registers until the next night: {', '.join(leaving)}")
        edit.records.append(replace(bar, is_removed=True))
        edit.lines.append(f"{bar.name} is removed. Its sales stay in the reports.")
    return edit.lines


class BarEdit:
    """The changes of one action, before they are signed."""

    def __init__(self, holdings: Holdings, registers: BarNames, now_ms: int) -> None:
        self.bars, self.registers = holdings.views.venue.bars(), registers
        self.records, self.lines = list[Bar](), list[str]()
        self.placements: dict[str, tuple[Placement, ...]] = {}
        self._views, self._book, self._now_ms = holdings.views, TraderBook.read(holdings), now_ms
        night = find_nights(self._views)[-1]  # Sales after the end of the event also stay where they are.
        self.night, self._spans = night.number, night.spans

    def changes(self) -> Bars:
        moved = ((name, moves) for name, moves in self.placements.items() if moves != self.bars.history(name))
        return Bars(tuple(self.records), tuple(moved))

    def find_bar(self, name: str) -> Bar:
        if (bar := self.bars.get(plain_name(name))) is None:
            known = ", ".join(repr(one.name) for one in self.bars) or "none"
            raise LocalError(f"no bar is named {name!r} (bars: {known}); nothing was changed")
        return bar

    def find_register(self, name: str) -> str:
        if (name := plain_name(name)) not in self.registers:
            raise LocalError(f"{self.registers.describe_unknown(name)}; nothing was changed")
        return self.registers.parse(name)[0]

    def move(self, register: str, bar: str, from_night: int | None) -> None:
        history = self.bars.history(register)
        if from_night is None and same_device_name(self.bars.bar_of(register), bar):
            return
        move = Placement(0, from_night, bar) if from_night else self._plan(register, bar)
        self.placements[register] = (*history, move) if move[:2] != (0, 1) else (move,)
        where = "on its own" if bar == register and not self.bars.get(bar) else f"in {bar}"
        since = "from now on" if move.since_ms else f"with all its sales from night {move.first_night}"
        line = f"{register} is {where} {since}, and sells for {self._seller(bar, move.first_night) or 'the organiser'}."
        if from_night is None and not move.since_ms and move.first_night > 1:
            hint = option(f"add --from-night {self.night}.", f"enter {self.night} under 'From night'.")
            line = advise(line, " A register has one seller per night. To move all of this night's sales too, ", hint)
        self.lines.append(line)

    def _plan(self, register: str, bar: str) -> Placement:
        """Choose the earliest move that leaves earlier sales with their bar and seller, even if they are not synced."""
        serials = [one.serial for one in self._views.devices.all() if same_device_name(one.name, register)]
        closes = self._views.closes
        logs = [log_id for serial in serials for log_id in closes.money_logs(serial) if closes.has_sales(log_id)]
        seller = self._seller(self.bars.paying_bar(register, self.night), self.night)
        # Once the event has begun, a register without known sales may just be offline.
        has_begun = self.night > 1 or any(map(closes.has_sales, self._spans))
        is_new = not (logs or seller or self.bars.history(register) or (has_begun and self._seller(bar, self.night)))
        if not serials or is_new:
            return Placement(0, 1, bar)
        following = min(self.night + 1, NIGHTS_MAX)
        if seller != self._seller(bar, self.night):
            return Placement(0, following, bar)
        has_sold = any(map(self._spans.get, logs))
        return Placement(self._now_ms, following if has_sold else self.night, bar)

    def _seller(self, bar: str, night: int) -> str:
        return self._book.bar_holder(bar, night) or ""

    def describe_tills(self, bar: Bar) -> Iterator[str]:
        members = {*self.bars.registers(bar.name, self.registers), *self.placements}
        tills = {one.name for one in self._views.devices.all() if Role.TILL in one.roles and one.name in members}
        if tills and PaymentMethod.CASH not in bar.methods and self.lines:
            yield f"Note: a top-up desk always takes cash: {', '.join(sorted(tills))}."


@asynccontextmanager
async def _editing(venue: Path) -> AsyncIterator[BarEdit]:
    """Record the collected changes as one edit of the venue configuration."""
    async with open_manager(venue) as manager:
        office = OfficeState.of(venue, manager)
        if office.config.rules < RULES_BARS:
            raise Refusal("older registers would ignore bars. Update every device, then ", UseNewestRules())
        with open_holdings(venue / MANAGER_DIRECTORY) as holdings:
            yield (edit := BarEdit(holdings, office.read_register_names(), manager.surroundings.unix_ms()))
        if (changes := edit.changes()) != NO_BARS:
            await append_edit(manager, ConfigEdit(bars=changes))
        else:
            edit.lines = ["This was already recorded. Nothing was changed."]
