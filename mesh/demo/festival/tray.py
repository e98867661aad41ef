"""The visitor's wristbands and ticket, and what they have done."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from mesh.demo.festival.counters import Counter, Wristband
from mesh.demo.festival.site import VISITOR_TICKET
from mesh.demo.processes import run
from mesh.errors import LocalError
from mesh.values import replace

COLOURS: Final = ("Blue", "Pink", "Violet", "Teal", "White", "Grey")
WRISTBANDS_MAX: Final = 18


class NotPossible(LocalError):
    """The visitor asked for something that cannot be done now."""


class Clone(NamedTuple):
    original: Wristband
    copy: Wristband
    shared: int
    """The number of approvals before the cloning. If both wristbands have more, they have spent the same balance."""

    def paid_at(self, wristband: Wristband) -> tuple[str, ...]:
        return wristband.approvals[self.shared :]


def blank_wristband(name: str, site: Path, random: Random) -> Wristband:
    serial = random.randbytes(8).hex()
    return Wristband(name, site / f"wristband-{serial}", serial)


@dataclass(slots=True)
class Tray:
    site: Path
    random: Random
    wristbands: dict[str, Wristband] = field(default_factory=dict)
    clones: list[Clone] = field(default_factory=list)
    outcomes: set[str] = field(default_factory=set)
    """The operations that readers have approved, and their reasons for declining."""
    in_use: set[str] = field(default_factory=set)

    def add(self) -> Wristband:
        name = next((colour for colour in COLOURS if colour not in self.wristbands), None)
        if name is None or len(self.wristbands) >= WRISTBANDS_MAX:
            raise NotPossible("There are no wristbands left. Start again for new ones.")
        self.wristbands[name] = blank_wristband(name, self.site, self.random)
        return self.wristbands[name]

    def clear(self) -> None:
        for wristband in self.wristbands.values():
            wristband.image.unlink(missing_ok=True)
        self.wristbands.clear()
        self.clones.clear()

    async def clone(self, original: Wristband) -> Wristband:
        if not original.approvals:
            raise NotPossible(f"{original.name} is blank. Top it up before you clone it.")
        if len(self.wristbands) >= WRISTBANDS_MAX:
            raise NotPossible("The tray is full. Start again for new wristbands.")
        image = self.site / f"clone-{self.random.randbytes(8).hex()}"
        with self._using(original):
            await run("wristband", "clone", original.image, image)
        number = sum(one.serial == original.serial for one in self.wristbands.values())
        name = f"{original.name.split()[0]} clone" + (f" {number}" if number > 1 else "")
        self.wristbands[name] = copy = replace(original, name=name, image=image, verdict=None)
        self.clones.append(Clone(original, copy, len(original.approvals)))
        return copy

    async def tap(self, wristband: Wristband, counter: Counter, *, pull_away: bool = False) -> None:
        _approach(counter)
        with self._using(wristband):
            async with counter.turn:
                await counter.tap(wristband, pull_away=pull_away)
        if (verdict := wristband.verdict) is not None and verdict.event in {"green", "red"}:
            self.outcomes.add(verdict.fields["operation" if verdict.event == "green" else "reason"])

    async def scan_ticket(self, counter: Counter) -> None:
        """Enter the ticket's code, as a scanner would. The register's screen shows the response."""
        _approach(counter)
        async with counter.turn:
            await counter.type(f"ticket {VISITOR_TICKET.code}")

    @contextmanager
    def _using(self, wristband: Wristband) -> Iterator[None]:
        if wristband.name in self.in_use:
            raise NotPossible(f"{wristband.name} is in use. Try again in a moment.")
        self.in_use.add(wristband.name)
        try:
            yield
        finally:
            self.in_use.remove(wristband.name)


def _approach(counter: Counter) -> None:
    if not counter.has_power:
        raise NotPossible(f"{counter.name} has no power.")
    counter.attend()
