"""The state of one history: its devices, its people, the ground truth, and the register of actions."""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import date
from enum import IntEnum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from mesh.core.chain import KnownHead
from mesh.core.kinds import Lane
from mesh.errors import LocalError
from mesh.office.adjustments.plan import AdjustmentPlan
from mesh.office.payouts.selection import StoredClaim
from mesh.office.tickets.orders import ShopOrders
from mesh.payments.views.night.holdings import entry_reader
from mesh.payments.views.payable import Payable, assess_payable
from mesh.payments.views.wristbands.number import wristband_number
from tests.simulators.people.bank import Bank
from tests.simulators.people.money.counter import Counters, Person
from tests.simulators.people.money.desk import Desk
from tests.simulators.people.money.excuses import ExcuseRecord, Margin
from tests.simulators.people.money.steps import GUESTS, Step
from tests.simulators.people.money.ticket_till import acknowledge
from tests.simulators.people.nights.bars import Bar
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Deal, Guest, Truth, Violation, Wristband, euros
from tests.simulators.people.venue import Venue

if TYPE_CHECKING:
    from mesh.payments.views.night.holdings import Holdings

type Action = Callable[[Festival, Step], object]

STEP_S: Final = 60
TODAY: Final = date(2031, 7, 14)
ACTIONS: Final[dict[str, Action]] = {}


def action[ActionT: Action](function: ActionT) -> ActionT:
    """Let steps name this function. :mod:`tests.simulators.people.money.table` must then list it."""
    ACTIONS[function.__name__] = function
    return function


class Assertion(IntEnum):
    """docs/design/simulator.md defines each."""

    GUEST_WHOLE = auto()
    DIFFERENCE_NAMED = auto()
    TRADER_PAID = auto()
    PAID_ONCE = auto()
    LOSS_BOUNDED = auto()
    BALANCES_AGREE = auto()
    BOOKS_CLOSED = auto()
    CASE_OPENED = auto()
    GUEST_SERVED = auto()
    FILES_RIGHT = auto()
    COMPLETE_IS_TRUE = auto()
    JOURNAL_TRUE = auto()
    FRAUD_UNREWARDED = auto()
    ALLOWANCE_KEPT = auto()
    UPDATES_AGREE = auto()
    SALES_TRUE = auto()
    PREVIEW_TRUE = auto()
    VERDICT_TRUE = auto()
    STATEMENT_TRUE = auto()

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class Position(NamedTuple):
    """A moment in a device's history, and its last money entry at that moment."""

    moment: int
    head: KnownHead | None


class Release(NamedTuple):
    """When an office released a payout run, and what it had heard of."""

    moment: int
    knew: frozenset[int]


class Festival:
    def __init__(self, venue: Venue, seed: int, directory: Path) -> None:
        self.venue, self.directory, self.rng = venue, directory, random.Random(f"festival {seed}")
        self.story, self.violations = list[str](), list[Violation]()
        self.excused = ExcuseRecord()
        self.truth, self.bank = Truth(venue.knowledge, GUESTS), Bank()
        self.counters = Counters(venue, self.truth, seed, self.story)
        self.people = {
            (index, role): Person(guest.name + f"'s {role}" * bool(role), guest, is_owner=role != "thief")
            for index, guest in enumerate(self.truth.guests)
            for role in ("", "friend", "thief", "accomplice")
        }
        self.devices = list(venue.readers)
        self.positions: dict[Bar, list[Position]] = {}
        self.resting: list[Bar] = []
        self.missing: dict[Bar, Position | None] = {}
        """Lost and stolen devices. A stolen one has the last position at which the manager believes it was safe."""
        self.unopened: dict[Bar, int] = {}
        """The readers at which staff have forgotten to open tonight, each with the moment at which it had closed."""
        self.mistakes: list[Callable[[], object]] = []
        """The corrections of the mistakes that nobody has noticed yet."""
        self.mistyped: dict[Deal, frozenset[int]] = {}
        self.orders, self.claims = ShopOrders(), list[StoredClaim]()
        self.replacement_pins: dict[Wristband, str] = {}
        """What the help desk has told the owners of blocked wristbands."""
        self.deducted = Counter[Wristband]()
        """What the manager has taken from a lost till's replacement, by the wristband that it replaced."""
        self.desks: dict[int, Desk] = {}
        self.releases: dict[str, Release] = {}
        self.stated: dict[bytes, dict[bytes, int]] = {}
        """For each payout run, what each wristband's page stated just before it was signed."""
        self.open_drawers: set[Bar] = set()
        self.rung_up_at_count: dict[str, int] = {}
        self.has_stopped_clock = False
        self.is_hurried = False
        self.defers_clones = False
        self.closing_began = 0
        """The moment at which all logs had met."""
        self._located_until = 0
        self._note_positions()

    def run(self, step: Step) -> None:
        ACTIONS[step.action](self, step)
        self.counters.attend()
        for till in self.venue.readers:
            if till.is_till and till.views.tickets.is_used:
                acknowledge(till)
        self.venue.sync()
        self.venue.wait(STEP_S)
        self._note_positions()
        self.locate_deals()
        if self.truth.moves:
            for reader in self.venue.readers:
                self.truth.carry(reader.name, reader.certificate.name)
                reader.follow_bar()
            self.venue.sync()

    def locate_deals(self) -> None:
        """Note the night and the bar of the deals that have begun or ended since the last call."""
        for device in self.devices:
            for deal in self.truth.deals_at(device.name):
                if (deal.moment or deal.begun) > self._located_until:
                    deal.night = device.shown_night() or 1
                    if not deal.drawer_night or deal.amount < 0:  # A guest pays before the tap.
                        deal.drawer_night = deal.night
                    deal.bar = self.truth.stands_at.get(device.name, device.certificate.name)
                # Such a void cancels the sale itself, even if the register has moved since.
                if deal.is_voided_off_chip and deal.voids:
                    deal.voids[-1].bar = deal.bar
        self._located_until = self.venue.knowledge.now

    def _note_positions(self) -> None:
        for reader in self.venue.readers:
            earlier = self.positions.setdefault(reader, [Position(0, None)])
            earlier.append(Position(self.venue.knowledge.now, reader.head(Lane.MONEY) or earlier[-1].head))

    def require(self, holds: object, assertion: Assertion, message: str) -> None:
        if not holds:
            self.violations.append(Violation(assertion, message))

    def require_within(self, difference: int, excused: Margin, assertion: Assertion, party: str, message: str) -> None:
        """Require that a difference in the money of a guest or seller is excused, and record by what."""
        holds = difference in excused.bounds
        self.require(holds, assertion, f"{message}; {excused}")
        if holds:
            self.excused.add(assertion, party, difference, excused)
            self.require(difference in excused.named, Assertion.VERDICT_TRUE, f"Summary does not name that {message}")

    def require_at_most(self, excess: int, excused: Margin, assertion: Assertion, party: str, message: str) -> None:
        """Like :meth:`require_within`, without a lower bound."""
        holds = excess <= excused.bounds.high
        self.require(holds, assertion, f"{message}; {euros(excused.bounds.high)} is excused")
        if holds:
            self.excused.add(assertion, party, max(0, excess), excused)
            self.require(excess <= excused.named.high, Assertion.VERDICT_TRUE, f"Summary does not name that {message}")

    # -- Who and where -------------------------------------------------------------------------------------------------

    def person(self, step: Step) -> Person:
        return self.people[step.guest, step.role]

    def reader(self, step: Step, *, is_till: bool = False) -> Bar:
        """Return the step's device, or else the next suitable one."""
        index = step.device % len(self.devices)
        ring = (*self.devices[index:], *self.devices[:index])
        return next(one for one in ring if one in self.venue.readers and (one.is_till or not is_till))

    def till(self, step: Step) -> Bar:
        return self.reader(step, is_till=True)

    def wristbands(self) -> Iterator[tuple[Guest, Wristband]]:
        return ((guest, band) for guest in self.truth.guests for band in list(guest.wristbands))

    def number(self, band: Wristband) -> str:
        return wristband_number(self.counters.cards[band])

    def unprovable(self, deals: Iterable[Deal]) -> list[Deal]:
        in_service = {one.name for one in self.devices if one not in self.missing}
        return self.truth.unprovable(deals, self.venue.office.name, in_service)

    # -- The office ----------------------------------------------------------------------------------------------------

    @property
    def office(self) -> Holdings:
        return self.venue.office.as_holdings()

    def copy_office(self, enrolment: str, source: Station | None) -> Station:
        """Start another computer with a manager's key, and with the entries of `source`."""
        venue = self.venue
        station = Station(venue.world, venue.enrolled[enrolment], self.directory, self.rng.getrandbits(64))
        station.name += f"/{self.rng.getrandbits(16):04x}"
        station.start()
        if source is not None:
            venue.load(source, station)
        return station

    def payable(self, band: Wristband) -> Payable:
        return assess_payable(self.office.views, self.counters.cards[band], entry_reader(self.office))

    @contextmanager
    def refusable(self, told: str) -> Iterator[None]:
        """Enclose a command that the product may refuse."""
        try:
            yield
        except LocalError as error:
            self.story.append(f"  Refused: {told}: {error}")

    def adjust(self, told: str, draft: Callable[[Holdings], AdjustmentPlan]) -> AdjustmentPlan | None:
        """Sign a plan, unless the office refuses it. Return it if it has adjustments."""
        with self.refusable(told):
            if (plan := draft(self.office)).adjustments:
                self.story.append(f"Office runs '{told}': posts {[one.amounts for one in plan.adjustments]}")
                self.venue.publish(plan.adjustments[0].kind, *(body for _, body in plan.entries))
                return plan
        return None
