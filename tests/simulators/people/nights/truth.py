"""Ground truth: in which evening each sale happened, and what staff did and saw on the screens.

This model imports none of the product's rules and reads no entry. Each act has an opaque `Record`, so that the model
can ask whether an observer or the ledger has heard of it.

An *evening* is a real one, and a *night* is a number on a screen. They differ once staff forget to open a night, or
open two. A night's evening is the first in which staff opened it or sold in it. Staff have *closed a device for that
evening* if, in that evening or a later one:

* its screen said that this night or a later one is closed, after `close` or after news of a manager's decision; or
* they typed `close` at a reader of an earlier release, whose screen has no number; or
* a manager closed this very night for it.

A close vouches for every sale of the device that was stored where it was signed, so not for one that a restore had
destroyed. An observer answers for each close of the night that it has heard of.

A sale at a closed or written-off device after its night's archive may be a new evening's. An observer that has heard of
it must also have heard from every other device since, or of a manager's decision about that one.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import count
from math import inf

from tests.simulators.people.truth import euros

type Record = tuple[bytes, int]
type Holder = Callable[[Record], bool]
"""Says whether a device or the ledger stores a record."""


class NightAssertion(IntEnum):
    COMPLETE_IS_TRUE = 1
    LATER_SALE_SHOWS = 2
    REMEDIES_WORK = 3
    FIGURES_ADD_UP = 4

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


@dataclass(frozen=True, slots=True)
class Act:
    moment: int
    evening: int
    record: Record


@dataclass(frozen=True, slots=True)
class Sale:
    act: Act
    night: int | None
    """The night on the screen, if the reader shows one."""
    amount: int
    is_top_up: bool

    def __str__(self) -> str:
        return f"{'top-up' if self.is_top_up else 'sale'} of {euros(self.amount)} in evening {self.act.evening}"


@dataclass(frozen=True, slots=True)
class Close:
    act: Act
    night: int | None
    sales: frozenset[Sale]
    by_manager: bool = False


@dataclass(frozen=True, slots=True)
class WriteOff:
    act: Act
    night: int
    """The night that it names. If it is for good, the newest night that can have begun."""
    is_for_good: bool

    def gives_up(self, sale: Sale) -> bool:
        return sale.act.moment < self.act.moment and (sale.night or 0) <= self.night


@dataclass(slots=True, eq=False)
class Life:
    """All that has happened to one selling device."""

    name: str
    enrolment: Record
    sales: list[Sale] = field(default_factory=list)
    closes: list[Close] = field(default_factory=list)
    write_offs: list[WriteOff] = field(default_factory=list)
    signs_of_life: list[Act] = field(default_factory=list)
    moves: list[tuple[Act, int]] = field(default_factory=list)
    """Each time that its screen changed to another night."""
    revocation: Close | None = None
    """This vouches for the sales within the cutoff, and gives up the others."""

    def is_revoked(self, heard: Holder) -> bool:
        return self.revocation is not None and heard(self.revocation.act.record)

    def is_given_up(self, sale: Sale, heard: Holder) -> bool:
        is_cut_off = self.revocation is not None and self.is_revoked(heard) and sale not in self.revocation.sales
        return is_cut_off or any(heard(one.act.record) and one.gives_up(sale) for one in self.write_offs)

    def is_covered(self, sale: Sale, heard: Holder) -> bool:
        """Return True if somebody has signed for the device since the sale."""
        is_closed = any(heard(one.act.record) and one.act.moment > sale.act.moment for one in self.closes)
        return is_closed or self.is_revoked(heard) or self.is_given_up(sale, heard)

    def has_closed(self, night: int, heard: Holder, before: float = inf) -> bool:
        own = (one.act for one in self.closes if one.night == night and not one.by_manager)
        return any(heard(act.record) and act.moment < before for act in own)

    def is_accounted_for(self, night: int, since: Act, heard: Holder) -> bool:
        """Return True if it was closed after an act, has left the night, or is given up."""
        acts = [one.act for one in self.closes if one.act.moment > since.moment or (one.night or 0) > night]
        acts += [act for act, number in self.moves if number > night]
        acts += [sale.act for sale in self.sales if (sale.night or sale.act.evening) > night]
        acts += [one.act for one in self.write_offs if one.is_for_good or one.act.moment > since.moment]
        return self.is_revoked(heard) or any(heard(act.record) for act in acts)

    def has_returned(self, write_off: WriteOff, heard: Holder) -> bool:
        return any(one.moment > write_off.act.moment and heard(one.record) for one in self.signs_of_life)


@dataclass(frozen=True, slots=True)
class Archive:
    act: Act
    night: int
    devices: frozenset[Life]
    """The devices whose enrolment its author had heard of."""


class Diary:
    def __init__(self) -> None:
        self.evening = 1
        self.lives: list[Life] = []
        self.archives: list[Archive] = []
        self.openings: list[tuple[Life, Act, int]] = []
        """Each time that staff opened a night."""
        self.event_ends: list[tuple[Act, int]] = []
        """Each decision to end the event, with the last night."""
        self.is_routine = True
        """False once staff have made a mistake after which a night need not be an evening."""
        self._evenings = {1: 1}
        self._moments = count()

    def act(self, record: Record) -> Act:
        return Act(next(self._moments), self.evening, record)

    @property
    def newest_night(self) -> int:
        """The newest night that staff have opened or sold in."""
        return max(self._evenings)

    @property
    def reachable_night(self) -> int:
        """The newest night that a screen may show: one that has begun, or follows an archive or the event's end."""
        finished = (*(one.night for one in self.archives), *(night for _, night in self.event_ends))
        return max(self.newest_night, max(finished, default=0) + 1)

    def begin(self, night: int | None) -> None:
        """Note that staff have opened a night or sold in it. A reader without numbers may be in any."""
        for number in range(1, (night or self.reachable_night) + 1):
            self._evenings.setdefault(number, self.evening)

    def last_night(self, heard: Holder) -> int | None:
        return next((night for act, night in reversed(self.event_ends) if heard(act.record)), None)

    def stored_sales(self, heard: Holder) -> Iterator[tuple[Life, Sale]]:
        return ((life, sale) for life in self.lives for sale in life.sales if heard(sale.act.record))

    def objections(self, night: int, heard: Holder, ledger: Holder) -> Iterator[str]:
        """Yield the reasons why an observer must not call a night complete."""
        archives = [one for one in self.archives if one.night == night and heard(one.act.record)]
        reopenings = list(self._reopenings(archives, heard))
        for life in self.lives:
            if not heard(life.enrolment) or any(life not in archive.devices for archive in archives):
                continue
            if (due := self._due_sales(life, night, heard)) is None:
                yield f"nobody has closed {life.name} for evening {self._evenings.get(night, 'to come')}"
            for seller, sale in reopenings:
                if seller is not life and not life.is_accounted_for(night, sale.act, heard):
                    yield f"it has not heard from {life.name} since {seller.name}'s {sale}, after the archive"
            for sale in sorted(due or (), key=lambda sale: sale.act.moment):
                if not ledger(sale.act.record) and not life.is_given_up(sale, heard):
                    yield f"the ledger lacks {life.name}'s {sale}"

    def _reopenings(self, archives: list[Archive], heard: Holder) -> Iterator[tuple[Life, Sale]]:
        for life, sale in self.stored_sales(heard):
            is_late = any(one.night == sale.night and one.act.moment < sale.act.moment for one in archives)
            unused = (one.act for one in life.write_offs if one.night == sale.night and not one.is_for_good)
            is_spare = life.sales[0].act.evening > (sale.night or 0) and any(
                heard(act.record) and act.moment < life.sales[0].act.moment for act in unused
            )
            is_closed = is_spare or life.has_closed(sale.night or 0, heard, sale.act.moment)
            if is_late and is_closed and not life.is_revoked(heard):
                yield life, sale

    def _due_sales(self, life: Life, night: int, heard: Holder) -> frozenset[Sale] | None:
        """Return the sales that the closes of a night vouch for; None if nobody has signed for the device."""

        def counts(act: Act) -> bool:
            return heard(act.record) and act.evening >= self._evenings.get(night, 0)

        closes = [close for close in life.closes if counts(close.act)]
        if exact := [close.sales for close in closes if close.night == night]:
            return frozenset.union(*exact)
        if life.revocation is not None and life.is_revoked(heard):
            return frozenset(sale for sale in life.revocation.sales if sale.night and sale.night <= night)
        for one in life.write_offs:
            is_lost = one.is_for_good and heard(one.act.record)
            if (one.night == night and counts(one.act)) or (
                is_lost and (night <= one.night or not life.has_returned(one, heard))
            ):
                return frozenset()
        others = [one.sales for one in closes if one.night is None or (one.night > night and not one.by_manager)]
        return frozenset.intersection(*others) if others else None
