"""Define bars, and move registers between them. Each action returns what it did, or raises `LocalError`."""

from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from mesh.core.device_name import check_device_name, plain_name, same_device_name
from mesh.core.kinds import SELLING, Role
from mesh.errors import LocalError
from mesh.limits import NAME_BYTES_MAX
from mesh.office.manager import append_edit, open_manager
from mesh.office.state import OfficeState
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Refusal, UseNewestRules
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.bars import NO_BARS, OPTIONAL_METHODS, Bar, Bars, Placement, bar_tag
from mesh.payments.views.lists.bar_names import BarNames
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.values import replace

DEFAULT_METHODS: Final = frozenset(OPTIONAL_METHODS) - {PaymentMethod.CASH}
CARD: Final = "card"
"""Gives each register the button for a hand-operated terminal."""
OWN_TERMINAL: Final = "own-terminal"
"""Allows cards only at registers that have a terminal in their own settings. This is the default."""
METHOD_NAMES: Final = {method.name.lower(): method for method in OPTIONAL_METHODS} | {OWN_TERMINAL: PaymentMethod.CARD}
_BY_HAND: Final = (
    "Staff key card amounts into a terminal, and confirm them at the register. A register's own terminal setting takes "
    "precedence."
)


def method_names(bar: Bar) -> list[str]:
    """Return the names with which :func:`set_bar` would leave a bar as it is."""
    other_card = OWN_TERMINAL if bar.has_terminals else CARD
    return [name for name, method in METHOD_NAMES.items() if method in bar.methods and name != other_card]


def describe_methods(bar: Bar) -> str:
    names = method_names(bar)
    text = ", ".join(["wristband", *(name for name in names if name != OWN_TERMINAL)])
    return f"{text}; card only where a register has its own terminal setting" if OWN_TERMINAL in names else text


async def set_bar(
    venue: Path, name: str, registers: Sequence[str] = (), takes: Collection[str] | None = None
) -> list[str]:
    """Create or change a bar, and move these registers to it. `takes` has `METHOD_NAMES`, or is None to keep them."""
    if check_device_name(name := plain_name(name)) is not None:
        raise LocalError(f"a bar's name must be one line of 1 to {NAME_BYTES_MAX} bytes; nothing was changed")
    async with _editing(venue) as edit:
        if (old := edit.bars.get(name)) is None and (other := edit.bars.group_of(name)):
            raise LocalError(f"{name} is a register of {other}, so choose another name. Nothing was changed")
        known = (*edit.registers, *(one.name for one in edit.bars.records))
        if twins := [one for one in known if bar_tag(one) == bar_tag(name) and not same_device_name(one, name)]:
            raise LocalError(f"{name} has the same checksum as {twins[0]}, so choose another name. Nothing was changed")
        bar = old or Bar(name, DEFAULT_METHODS)
        if takes is not None:
            methods = frozenset(method for word, method in METHOD_NAMES.items() if word in takes)
            bar = replace(bar, methods=methods, has_terminals=CARD in takes)
        if bar != old:
            edit.records.append(bar)
            edit.lines.append(f"{bar.name} takes: {describe_methods(bar)}.")
        if bar.has_terminals and not (old and old.has_terminals):
            edit.lines.append(_BY_HAND)
        for register in registers:
            edit.move(edit.find_register(register), bar.name)
        edit.lines += edit.describe_tills(bar)
    return edit.lines


async def move_register(venue: Path, register: str, bar: str) -> list[str]:
    """Move a register to an existing bar, or out of its bar if `bar` is empty."""
    async with _editing(venue) as edit:
        register = edit.find_register(register)
        edit.move(register, edit.find_bar(bar).name if bar else register)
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
        edit.move(name, edit.find_bar(bar).name)


async def remove_bar(venue: Path, name: str) -> list[str]:
    """Remove a bar without registers. Reports keep its sales."""
    async with _editing(venue) as edit:
        bar = edit.find_bar(name)
        if others := [one for one in edit.bars.registers(bar.name, edit.registers) if not edit.bars.get(one)]:
            raise LocalError(f"{bar.name} still has registers: {', '.join(others)}. Move them first")
        edit.records.append(replace(bar, is_removed=True, has_terminals=False))
        edit.lines.append(f"{bar.name} is removed. Its sales stay in the reports.")
    return edit.lines


class BarEdit:
    """The changes of one action, before they are signed."""

    def __init__(self, holdings: Holdings, registers: BarNames) -> None:
        self.bars, self.registers = holdings.views.venue.bars(), registers
        self.records, self.lines = list[Bar](), list[str]()
        self.placements: dict[str, Placement] = {}
        self._views, self._book = holdings.views, TraderBook.read(holdings)

    def changes(self) -> Bars:
        return Bars(tuple(self.records), tuple(self.placements.values()))

    def find_bar(self, name: str) -> Bar:
        if (bar := self.bars.get(plain_name(name))) is None:
            known = ", ".join(repr(one.name) for one in self.bars) or "none"
            raise LocalError(f"no bar is named {name!r} (bars: {known}); nothing was changed")
        return bar

    def find_register(self, name: str) -> str:
        if (name := plain_name(name)) not in self.registers:
            raise LocalError(f"{self.registers.describe_unknown(name)}; nothing was changed")
        return self.registers.parse(name)[0]

    def move(self, register: str, bar: str) -> None:
        if same_device_name(self.bars.group_of(register) or register, bar):
            return
        revision = max((one.revision for one in self.bars.placements), default=0) + 1
        self.placements[register] = Placement(revision, register, bar)
        where = f"in {bar}" if self.bars.group(register, bar) else "on its own"
        night = current_night(find_nights(self._views)).number
        seller = self._book.bar_holder(bar, night) or "the organiser"
        self.lines.append(f"Once it has synced, {register} is {where}, and sells for {seller}.")
        earlier = self._book.bar_holder(self.bars.group_of(register) or register, night) or "the organiser"
        if earlier != seller and register in self.registers:
            self.lines.append(f"If its drawer is open, count it now: that cash belongs to {earlier}.")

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
        if not rules_of(office.config.rules).has_bars:
            raise Refusal("older registers would ignore bars. Update every device, then ", UseNewestRules())
        with open_holdings(venue / MANAGER_DIRECTORY) as holdings:
            yield (edit := BarEdit(holdings, office.read_register_names()))
        if (changes := edit.changes()) != NO_BARS:
            await append_edit(manager, ConfigEdit(bars=changes))
        else:
            edit.lines = ["This was already recorded. Nothing was changed."]
