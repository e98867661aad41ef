"""An order in parts at the real terminal, seen through by staff and guests who follow the screen, over every power cut.

The virtual-time simulator has the same staff with more whims (:mod:`mesh.testing.venue_sim.split_payments`). Here each
part is paid as it
was agreed, so that a sweep can cut the power at every operation of the disk and compare what came of it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

import trio

from mesh.core.entry import Entry
from mesh.core.kinds import Operation
from mesh.entries.sale import TenderKind
from mesh.shell.devices.device import Device
from mesh.shell.storage.store import RunStore
from mesh.testing.shell.checkout import Band, Counter
from mesh.testing.venue_sim.cash_drawer import Till, disagreements
from reader.card import card_id
from reader.orders.intent import Basket, Intent
from reader.orders.order import Rung
from reader.orders.saved_order import split
from reader.program.tap_loop import Terminal
from reader.register.own_sales import newest_first
from reader.tap.commands import CardSaid, Command, Ring, TakeBackLast
from reader.tap.events import (
    Amber,
    AskTerminal,
    Cancel,
    CardCharged,
    CardNotCharged,
    Green,
    Notice,
    NotServed,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    Screen,
    Served,
    Settled,
)
from reader.tap.phases import Armed, Asking, AskingTerminal, AtTerminal, Idle, Unfinished

LOOKS_MAX: Final = 60
LOOK_S: Final = 0.8
"""Two polls of the terminal: it has done what was typed, and noticed that a wristband is gone."""
VERDICT_S: Final = 4.0

Way: TypeAlias = "Band | PayCash | PayCard | PayVoucher"


@dataclass(frozen=True, slots=True)
class Place:
    """A counter that has power, as whoever stands at it has it before them."""

    terminal: Terminal
    counter: Counter
    command: Callable[[Command], None]
    """Staff types something."""
    is_up: Callable[[], bool] = lambda: True


@dataclass(slots=True)
class CardReader:
    """A card terminal that charges at once, and then may keep that to itself."""

    says: Callable[[], bool] = lambda: True
    taken_minor: int = 0
    has_charged: bool = False
    """What it shows of the newest request."""

    def ask(self, asked: AskTerminal, command: Callable[[Command], None]) -> None:
        self.taken_minor += asked.amount_minor
        self.has_charged = True
        if self.says():
            command(CardSaid(CardCharged(b"***1234 77"), asked.request))


@dataclass(slots=True)
class Staff:
    """One bar's, through all its lives."""

    card_id_key: bytes
    till: Till = field(default_factory=Till)
    cards: CardReader = field(default_factory=CardReader)
    asked_for_minor: int = 0
    """Cash that guests were asked for."""
    _seen: int = 0

    def catches_up(self, screens: Sequence[Screen]) -> list[Screen]:
        """Look at what was shown since; `screens` are those of all lives."""
        new = list(screens[self._seen :])
        self._seen = len(screens)
        for screen in new:
            self.cards.taken_minor -= self.till.sees(screen)
        return new

    def card_of(self, band: Band) -> bytes:
        return card_id(self.card_id_key, band.image.uid, band.image.serial)

    async def disagrees(self, device: Device) -> list[str]:
        """What the register's log says otherwise than the people at it."""
        logs = [device.node.frontier.logs[log_id] for log_id in device.own_logs]

        def read(store: RunStore) -> list[Entry]:
            return list(newest_first(logs, store.read_entries))[::-1]

        entries = await device.read_store(logs[0].log_id, read)
        _, half = split(await device.read_own(lambda store: store.intents()))
        return list(disagreements(self.till, self.cards.taken_minor, entries, half))


@dataclass(slots=True)
class InParts:
    """One order, with what pays it in turn. A wristband pays `part_minor`, or as the last way all that is left."""

    amount_minor: int
    ways: Sequence[Way]
    part_minor: int = 0
    is_back: bool = False
    """Staff takes the last sale back instead of ringing something up."""
    is_over: bool = False
    _nonces: set[bytes] = field(default_factory=set)
    """It was rung up again where the power went before anything was kept."""

    async def see_through(self, place: Place, staff: Staff, screens: Callable[[], Sequence[Screen]]) -> bool:
        """Go on with it until a screen says that it is over; False if the power goes."""
        place.terminal.ask_card_terminal = lambda asked: staff.cards.ask(asked, place.command)
        for _ in range(LOOKS_MAX):
            await trio.sleep(LOOK_S)
            if not place.is_up():
                return False
            over = {_over(screen) for screen in staff.catches_up(screens())}
            self.is_over = self.is_over or not over.isdisjoint(self._nonces)
            if await self._acts(place, staff):
                return True
        raise AssertionError(f"staff cannot bring an order to its end: {place.terminal.machine.phase}")

    async def _acts(self, place: Place, staff: Staff) -> bool:
        """The next thing that the screen asks for; True if nothing is left to be done."""
        machine = place.terminal.machine
        if any(one.committed for one in machine.open) or (machine.half is not None and machine.half.rung.is_settled):
            place.command(Served())
            return False
        match machine.phase:
            case AtTerminal():
                place.command(Cancel())
            case AskingTerminal():
                place.command(CardCharged() if staff.cards.has_charged else CardNotCharged())
            case Asking():
                place.command(NotServed())
            case Unfinished(intent=intent):
                await self._hold(place, staff, intent.card)
            case Armed(basket=Basket(rung=Rung() as rung)) | Idle(unpaid=Basket(rung=Rung() as rung)):
                await self._pays(place, staff, rung)
            case _ if self.is_over:
                return True
            case _:
                place.command(TakeBackLast() if self.is_back else Ring(Operation.SALE, self.amount_minor))
        return False

    async def _pays(self, place: Place, staff: Staff, rung: Rung) -> None:
        """What is still to be paid, or given back."""
        self._nonces.add(rung.nonce)
        if rung.back:
            await self._gives_back(place, staff, rung)
            return
        way = self.ways[min(len(rung.paid), len(self.ways) - 1)]
        is_last = len(rung.paid) >= len(self.ways) - 1
        match way:
            case PayCash(handed_minor=handed):
                due = rung.left_minor if is_last or handed is None else handed
                staff.asked_for_minor += due - staff.till.on_counter_minor
                staff.till.on_counter_minor = due
                place.command(PayCash(due))
            case PayCard():
                staff.cards.has_charged = False
                place.command(way)
            case PayVoucher():
                place.command(way)
            case Band() as band:
                place.command(PayWristband(None if is_last else self.part_minor))
                await trio.sleep(LOOK_S)
                await self._hold(place, staff, staff.card_of(band))

    async def _gives_back(self, place: Place, staff: Staff, rung: Rung) -> None:
        if rung.back[0].card:
            if isinstance(place.terminal.machine.phase, Idle):
                place.command(PayWristband())
                await trio.sleep(LOOK_S)
            await self._hold(place, staff, rung.back[0].card)
        else:
            staff.cards.has_charged = False
            others: dict[TenderKind, Command] = {TenderKind.CARD: PayCard(), TenderKind.VOUCHER: PayVoucher()}
            place.command(others.get(rung.back[0].kind, PayCash()))

    async def _hold(self, place: Place, staff: Staff, card: bytes) -> None:
        """The wristband that the screen asks for; where that is somebody's who left before, staff gives it up."""
        band = next((way for way in self.ways if isinstance(way, Band) and staff.card_of(way) == card), None)
        if band is None:
            place.command(Cancel())
            return
        since = len(place.counter.screens)
        place.counter.hold(band)
        await place.counter.verdict(since, VERDICT_S)
        place.counter.take_away()


def _over(screen: Screen) -> bytes:
    """The order that a screen calls paid, or given back, by its nonce; empty if none."""
    match screen:
        case Settled(rung=rung) | Green(intent=Intent(rung=Rung() as rung)):
            return rung.nonce
        case Amber(notice=notice, rung=Rung() as rung) if rung.is_settled or notice is Notice.PAID_BEFORE_RESTART:
            return rung.nonce
        case _:
            return b""
