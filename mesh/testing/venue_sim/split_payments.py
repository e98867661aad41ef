"""Orders that something else than one wristband pays, in virtual time: cash, cards, several wristbands, any mix.

Staff and guests see such an order through, also over a power cut: they look at the screen, and do what it says. What
they did with money in their hands is written down as they know it (:mod:`mesh.testing.venue_sim.cash_drawer`), never
read off a log.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Final

from mesh.core.kinds import Operation
from mesh.entries.sale import Line, LineKind, TenderKind, open_line
from mesh.testing.scenario import People
from mesh.testing.venue_sim.bootstrap import CARD_ID_KEY
from mesh.testing.venue_sim.device import Device
from mesh.testing.venue_sim.world import World
from reader.card import card_id
from reader.orders.intent import Basket
from reader.orders.order import Rung
from reader.tap.events import (
    Amber,
    Cancel,
    CardCharged,
    CardNotCharged,
    Green,
    Notice,
    NotServed,
    PayCard,
    PayCash,
    PayWristband,
    Screen,
    Served,
    Settled,
)
from reader.tap.phases import Armed, Asking, AskingTerminal, AtTerminal, Idle, Unfinished

if TYPE_CHECKING:
    from mesh.testing.venue_sim.checkout import Counter
    from mesh.testing.venue_sim.people import Attendee, Crowd

LOOKS_S: Final = (0.3, 1.2)
"""Between two looks of staff at the screen."""
PATIENCE_S: Final = 6.0
"""How long they wait for a card terminal."""
AWAY_S: Final = 0.6
"""How long a wristband is held."""
FIRST_DUE: Final = 0.5
OFF_S: Final = (1.0, 4.0)
HOLDS_MAX: Final = 3
RINGS_MAX: Final = 3
LEAVES: Final = 0.1
"""Share of looks at an unfinished tap in which its guest walks off with the wristband."""
NOTES: Final = (500, 1000, 2000)


class Way(Enum):
    """What pays a part of an order."""

    CASH = "cash"
    SOME_CASH = "some cash"
    CARD = "a bank card"
    BAND = "a wristband"
    SOME_OF_A_BAND = "a part of what is on a wristband"
    ANOTHER_BAND = "somebody else's wristband"


WAYS: Final = (
    (Way.CASH,),
    (Way.CARD,),
    (Way.SOME_OF_A_BAND, Way.CASH),
    (Way.SOME_OF_A_BAND, Way.ANOTHER_BAND),
    (Way.SOME_CASH, Way.BAND),
    (Way.SOME_OF_A_BAND, Way.CARD),
    (Way.SOME_CASH, Way.SOME_OF_A_BAND, Way.CARD),
    (Way.CARD,),
    (Way.SOME_OF_A_BAND, Way.SOME_OF_A_BAND, Way.ANOTHER_BAND),
)
BANDS: Final = frozenset({Way.BAND, Way.SOME_OF_A_BAND, Way.ANOTHER_BAND})


@dataclass(slots=True, eq=False)
class Deal:
    """One order at one counter, until nothing of it is open."""

    device: Device
    guests: list[Attendee]
    lines: tuple[Line, ...] = ()
    ways: deque[Way] = field(default_factory=deque)
    is_over: bool = False
    """A screen said so: what was ordered can be handed out, or was cancelled."""
    takes_back: bool = False
    """Staff takes it back once it is paid."""
    rings: int = 0
    holds: int = 0
    asked_at: float = 0.0
    requests: int = 0
    """How often the card terminal had been asked before this one."""


class Deals:
    """Begins such orders instead of some others, and sees them through."""

    def __init__(self, crowd: Crowd, world: World, plan: People) -> None:
        self._crowd, self._world, self._plan = crowd, world, plan
        self._random: random.Random = world.chance("deals")
        self._due = FIRST_DUE
        self._turns: list[Sequence[Way]] = []
        self._crooked = {enrolled.certificate.name for _, enrolled in world.crooked}
        self.open: dict[str, Deal] = {}
        """By device."""

    # -- How it begins ---------------------------------------------------------------------------------------------

    def instead_of_a_tap(self, guest: Attendee, bars: Sequence[Device]) -> bool:
        """Whether this order is one of those: in turns, so that some come in every run."""
        self._due += self._plan.other_ways
        free = [bar for bar in bars if self._crowd.is_free(bar) and bar.certificate.name not in self._crooked]
        if self._due < 1.0 or not free or guest.to_tear_at:
            return False
        self._due -= 1.0
        ways, guests = self._whose_turn(guest), [guest]
        if Way.ANOTHER_BAND in ways:
            others = [one for one in self._crowd.with_money() if one is not guest and not one.to_tear_at]
            guests += self._random.sample(others, min(1, len(others)))
        deal = Deal(self._random.choice(free), guests, self._lines(), deque(ways))
        deal.takes_back = self._random.random() < self._plan.returns
        self._begin(deal)
        if self._random.random() < self._plan.loses_power:
            self._power_goes(deal.device, self._random.randint(1, 1 + 2 * len(ways)))
        self._ring(deal)
        return True

    def _whose_turn(self, guest: Attendee) -> Sequence[Way]:
        """Each way comes equally often; whoever has nothing on the wristband takes the next that needs none."""
        if not self._turns:
            self._turns = self._random.sample(WAYS, len(WAYS))
        able = [ways for ways in self._turns if guest.balance_minor or not BANDS & set(ways)]
        ways = able[-1] if able else (Way.CASH,)
        if able:
            self._turns.remove(ways)
        return ways

    def _lines(self) -> tuple[Line, ...]:
        """A drink or two, perhaps with cups that come back; now and then these alone."""
        price, chance = self._random.randint(*self._plan.price_cents), self._random.random()
        cups = Line(LineKind.CUP_BACK, 0, -2, 100, 0, 0, None, -200, None)
        if chance < 0.1:
            return (cups,)
        return (open_line(price), cups) if chance < 0.3 and price > 200 else (open_line(price),)

    def _begin(self, deal: Deal) -> None:
        self.open[deal.device.name] = deal
        for guest in deal.guests:
            guest.is_busy = True
        self._later(deal)

    def _later(self, deal: Deal) -> None:
        self._world.clock.after(self._random.uniform(*LOOKS_S), partial(self._look, deal))

    def _ring(self, deal: Deal) -> None:
        deal.rings += 1
        if deal.device.counter is not None:
            deal.device.counter.ring_lines(deal.lines)

    def _power_goes(self, device: Device, steps: int) -> None:
        """During one of the next durable steps, so that it lands or not, and nobody sees the screen behind it."""
        left = steps

        def begins(takes_s: float) -> None:
            nonlocal left
            left -= 1
            if left == 0 and not self._world.healing:
                device.storage.begins = lambda takes_s: None
                off_s = self._random.uniform(*OFF_S)
                self._world.clock.after(self._random.uniform(0.0, takes_s), lambda: device.power_cut(off_s))

        device.storage.begins = begins

    # -- What staff does -------------------------------------------------------------------------------------------

    def _look(self, deal: Deal) -> None:
        """Staff looks at the screen, and does the next thing."""
        counter = deal.device.counter
        if deal.device.gone or (counter is not None and counter.is_idle and self._acts(deal, counter)):
            del self.open[deal.device.name]
            for guest in deal.guests:
                guest.is_busy = False
            return
        self._later(deal)

    def _acts(self, deal: Deal, counter: Counter) -> bool:
        """One thing; True if nothing is left to be done."""
        machine = counter.machine
        if any(one.committed for one in machine.open) or (machine.half is not None and machine.half.rung.is_settled):
            counter.answer(Served())
            return False
        match machine.phase:
            case AtTerminal():
                if self._world.clock.now - deal.asked_at > PATIENCE_S:
                    counter.answer(Cancel())
            case AskingTerminal():
                self._reads_terminal(deal, counter)
            case Asking():
                counter.answer(Served() if self._random.random() < 0.2 else NotServed())
            case Unfinished(intent=intent):
                self._holds_again(deal, counter, intent.card)
            case Armed(basket=basket) | Idle(unpaid=Basket() as basket):
                self._goes_on(deal, counter, basket)
            case _:
                return self._starts_anew(deal, counter)
        return False

    def _starts_anew(self, deal: Deal, counter: Counter) -> bool:
        """No order is there: it is over, or the power went before anything of it was kept."""
        if deal.is_over:
            if deal.takes_back and not self._world.healing:
                deal.takes_back = deal.is_over = False
                deal.rings = RINGS_MAX
                counter.void_last()
                return False
            return True
        if deal.rings >= RINGS_MAX or not deal.lines or self._world.healing:
            self._world.truth.tills[deal.device.name].on_counter_minor = 0  # The guest takes it back.
            return True
        self._ring(deal)
        return False

    def _goes_on(self, deal: Deal, counter: Counter, basket: Basket) -> None:
        """An order waits to be paid, or to be given back."""
        rung = basket.rung
        if rung is None or basket.card:
            self._gives_back(deal, counter, basket)
        elif rung.back:
            self._pays(deal, counter, Way.CARD if rung.back[0].kind is TenderKind.CARD else Way.CASH, rung)
        elif rung.paid and self._random.random() < self._plan.gives_up and not self._world.healing:
            counter.answer(Cancel())
        elif rung.paid and self._random.random() < self._plan.gives_up:
            counter.ring(Operation.SALE, 100)  # The next guest is impatient: one order has to be over first.
        else:
            way = deal.ways.popleft() if deal.ways else Way.CASH
            self._pays(deal, counter, way if rung.left_minor > 0 else Way.CASH, rung)

    def _gives_back(self, deal: Deal, counter: Counter, basket: Basket) -> None:
        """Onto the wristband that paid, if it is still there."""
        deal.holds += 1
        band = next((one for one in deal.guests if card_of(one) == basket.card), None)
        if band is None or deal.holds > HOLDS_MAX + len(deal.guests):
            if isinstance(counter.machine.phase, Idle):
                counter.answer(PayWristband())
            counter.answer(Cancel())
            return
        if isinstance(counter.machine.phase, Idle):
            counter.answer(PayWristband())
        self._hold(counter, band)

    def _pays(self, deal: Deal, counter: Counter, way: Way, rung: Rung) -> None:
        due = rung.back[0].amount_minor if rung.back else rung.left_minor
        till = self._world.truth.tills[deal.device.name]
        part = max(1, due * self._random.randint(2, 7) // 10)
        match way:
            case Way.CARD:
                deal.asked_at, deal.requests = self._world.clock.now, deal.device.cards.asked
                counter.answer(PayCard())
            case Way.CASH if due < 0:
                counter.answer(PayCash())
            case Way.CASH:
                till.on_counter_minor = due
                note = next((note for note in NOTES if note >= due), None)
                counter.answer(PayCash(note if self._random.random() < 0.5 else None))
            case Way.SOME_CASH:
                till.on_counter_minor = part
                counter.answer(PayCash(part))
            case _:
                another = way is Way.ANOTHER_BAND and len(deal.guests) > 1
                guest = deal.guests[another] if deal.guests else None
                if guest is not None:
                    counter.answer(PayWristband(part if way is Way.SOME_OF_A_BAND else None))
                    self._hold(counter, guest)

    def _hold(self, counter: Counter, guest: Attendee) -> None:
        """For a moment; now and then too short."""
        counter.hold(guest.band)
        too_early = self._random.random() < self._plan.walks_away and not self._world.healing
        held_s = self._random.uniform(0.01, 0.15) if too_early else AWAY_S

        def away() -> None:
            if counter.on_antenna is guest.band:
                counter.take_away()

        self._world.clock.after(held_s, away)

    def _holds_again(self, deal: Deal, counter: Counter, card: bytes) -> None:
        """The screen asks for the same wristband. Its guest may have gone, and comes back at the end of the night."""
        deal.holds += 1
        guest = next((one for one in deal.guests if card_of(one) == card), None)
        if guest is not None and self._random.random() < LEAVES and not self._world.healing:
            deal.guests.remove(guest)
            guest.is_busy = False
            guest.torn_at.append(deal.device)
            guest = None
        if guest is None or deal.holds > HOLDS_MAX + len(deal.guests):
            counter.answer(Cancel())
        else:
            self._hold(counter, guest)

    def _reads_terminal(self, deal: Deal, counter: Counter) -> None:
        """Staff says what the card terminal shows, as it is now."""
        cards = deal.device.cards
        request = cards.newest if cards.asked > deal.requests else None
        if request is None:
            counter.answer(CardNotCharged())
        elif request.is_over:
            cards.owns_up(request)
            counter.answer(CardCharged() if request.has_charged else CardNotCharged())
        elif self._random.random() < 0.2:
            request.was_denied = True
            counter.answer(CardNotCharged())

    # -- What people see -------------------------------------------------------------------------------------------

    def saw(self, device: Device, screen: Screen) -> None:
        """Whether an order is over."""
        deal = self.open.get(device.name)
        match screen:
            case Amber(notice=Notice.CHARGED_AFTER_ALL):
                device.cards.undo()
            case Amber(notice=Notice.CANCELLED | Notice.PART_CREDITED) if deal is not None:
                deal.is_over, deal.takes_back = True, False
            case Settled() | Green() | Amber(notice=Notice.PAID_BEFORE_RESTART) if deal is not None:
                deal.is_over = True
            case Amber(rung=Rung() as rung) if deal is not None:
                deal.is_over = deal.is_over or rung.is_settled
            case _:
                pass

    def needs_somebody(self, device: Device) -> None:
        """A screen asks about an order that nobody thinks of any more."""
        if device.name not in self.open and device.certificate.name not in self._crooked:
            self._begin(Deal(device, [], is_over=True, rings=RINGS_MAX, requests=device.cards.asked))


def card_of(guest: Attendee) -> bytes:
    """The id under which a guest's taps are signed."""
    return card_id(CARD_ID_KEY, guest.band.serial, b"")
