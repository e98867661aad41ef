"""Randomised cash, bank card and split payments in the venue simulator.

Staff polls the screen and follows it until the order is complete, even across power cuts. The money that they handle is
recorded independently of the logs, in :mod:`mesh.testing.venue_sim.cash_drawer`.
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
from mesh.entries.sale import LineKind, OrderLine, PaymentMethod, open_amount_line
from mesh.testing.scenario import PeopleConfig
from mesh.testing.venue_sim.bootstrap import CARD_ID_KEY
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World
from reader.card import card_id
from reader.orders.intent import Basket
from reader.orders.order import CheckoutOrder
from reader.tap import events
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, ConfirmingServed, Idle, Unfinished

if TYPE_CHECKING:
    from mesh.testing.venue_sim.checkout import SimCheckout
    from mesh.testing.venue_sim.people import Attendee, Crowd

POLL_S: Final = (0.3, 1.2)
CARD_TIMEOUT_S: Final = 6.0
PRESENT_S: Final = 0.6
"""The time for which a wristband stays on the reader."""
INITIAL_CREDIT: Final = 0.5
POWER_OFF_S: Final = (1.0, 4.0)
TAP_ATTEMPTS_MAX: Final = 3
ORDER_ATTEMPTS_MAX: Final = 3
LEAVE_PROBABILITY: Final = 0.1
"""Probability, at each poll, that a guest walks away from an unfinished tap."""
BANKNOTES_MINOR: Final = (500, 1000, 2000)


class PaymentStep(Enum):
    CASH = "cash"
    PARTIAL_CASH = "some cash"
    CARD = "a bank card"
    BAND = "a wristband"
    PARTIAL_BAND = "a part of what is on a wristband"
    ANOTHER_BAND = "somebody else's wristband"


PAYMENT_SEQUENCES: Final = (
    (PaymentStep.CASH,),
    (PaymentStep.CARD,),
    (PaymentStep.PARTIAL_BAND, PaymentStep.CASH),
    (PaymentStep.PARTIAL_BAND, PaymentStep.ANOTHER_BAND),
    (PaymentStep.PARTIAL_CASH, PaymentStep.BAND),
    (PaymentStep.PARTIAL_BAND, PaymentStep.CARD),
    (PaymentStep.PARTIAL_CASH, PaymentStep.PARTIAL_BAND, PaymentStep.CARD),
    (PaymentStep.CARD,),
    (PaymentStep.PARTIAL_BAND, PaymentStep.PARTIAL_BAND, PaymentStep.ANOTHER_BAND),
)
WRISTBAND_STEPS: Final = frozenset({PaymentStep.BAND, PaymentStep.PARTIAL_BAND, PaymentStep.ANOTHER_BAND})


@dataclass(slots=True, eq=False)
class SimOrder:
    """An order in progress, with its remaining payment steps."""

    device: SimDevice
    guests: list[Attendee]
    lines: tuple[OrderLine, ...] = ()
    steps: deque[PaymentStep] = field(default_factory=deque)
    is_over: bool = False
    """True once a screen has shown the order as completed or cancelled."""
    void_afterwards: bool = False
    order_attempts: int = 0
    tap_attempts: int = 0
    card_requested_at: float = 0.0
    earlier_card_requests: int = 0
    """The bank card terminal's request count before this order's latest request."""


class SplitPaymentDriver:
    """Replaces a fraction of single-tap orders with other payment sequences, and drives them to completion."""

    def __init__(self, crowd: Crowd, world: World, plan: PeopleConfig) -> None:
        self._crowd, self._world, self._config = crowd, world, plan
        self._rng: random.Random = world.make_rng("deals")
        self._credit = INITIAL_CREDIT
        self._turns: list[Sequence[PaymentStep]] = []
        self._adversary_names = {enrolled.certificate.name for _, enrolled in world.adversaries}
        self.open: dict[str, SimOrder] = {}
        """The order in progress at each device, by device name."""

    # -- How it begins ---------------------------------------------------------------------------------------------

    def maybe_start(self, guest: Attendee, bars: Sequence[SimDevice]) -> bool:
        """Start an order and return True if one is due. Credit accumulates per guest, so even short runs get some."""
        self._credit += self._config.other_ways
        free = [bar for bar in bars if self._crowd.is_free(bar) and bar.certificate.name not in self._adversary_names]
        if self._credit < 1.0 or not free or guest.planned_tears:
            return False
        self._credit -= 1.0
        ways, guests = self._next_sequence(guest), [guest]
        if PaymentStep.ANOTHER_BAND in ways:
            others = [one for one in self._crowd.idle_with_balance() if one is not guest and not one.planned_tears]
            guests += self._rng.sample(others, min(1, len(others)))
        deal = SimOrder(self._rng.choice(free), guests, self._draw_lines(), deque(ways))
        deal.void_afterwards = self._rng.random() < self._config.returns
        self._begin(deal)
        if self._rng.random() < self._config.loses_power:
            self._schedule_power_cut(deal.device, self._rng.randint(1, 1 + 2 * len(ways)))
        self._ring_up(deal)
        return True

    def _next_sequence(self, guest: Attendee) -> Sequence[PaymentStep]:
        """Pick payment sequences round-robin, skipping those with a wristband if the guest has no balance."""
        if not self._turns:
            self._turns = self._rng.sample(PAYMENT_SEQUENCES, len(PAYMENT_SEQUENCES))
        able = [ways for ways in self._turns if guest.balance_minor or not WRISTBAND_STEPS & set(ways)]
        ways = able[-1] if able else (PaymentStep.CASH,)
        if able:
            self._turns.remove(ways)
        return ways

    def _draw_lines(self) -> tuple[OrderLine, ...]:
        """Draw a purchase, a purchase with a cup deposit refund, or a deposit refund alone."""
        price, chance = self._rng.randint(*self._config.price_cents), self._rng.random()
        cups = OrderLine(LineKind.CUP_BACK, 0, -2, 100, 0, 0, None, -200, None)
        if chance < 0.1:
            return (cups,)
        return (open_amount_line(price), cups) if chance < 0.3 and price > 200 else (open_amount_line(price),)

    def _begin(self, deal: SimOrder) -> None:
        self.open[deal.device.name] = deal
        for guest in deal.guests:
            guest.is_busy = True
        self._schedule_poll(deal)

    def _schedule_poll(self, deal: SimOrder) -> None:
        self._world.clock.after(self._rng.uniform(*POLL_S), partial(self._poll, deal))

    def _ring_up(self, deal: SimOrder) -> None:
        deal.order_attempts += 1
        if deal.device.checkout is not None:
            deal.device.checkout.ring_up_lines(deal.lines)

    def _schedule_power_cut(self, device: SimDevice, steps: int) -> None:
        """Cut the power during the n-th commit from now. The commit may survive, but its screen is never shown."""
        left = steps

        def begins(takes_s: float) -> None:
            nonlocal left
            left -= 1
            if left == 0 and not self._world.is_healed:
                device.storage.on_commit_start = lambda takes_s: None
                off_s = self._rng.uniform(*POWER_OFF_S)
                self._world.clock.after(self._rng.uniform(0.0, takes_s), lambda: device.power_cut(off_s))

        device.storage.on_commit_start = begins

    # -- What staff does -------------------------------------------------------------------------------------------

    def _poll(self, deal: SimOrder) -> None:
        counter = deal.device.checkout
        if deal.device.is_lost or (counter is not None and counter.is_idle and self._step(deal, counter)):
            del self.open[deal.device.name]
            for guest in deal.guests:
                guest.is_busy = False
            return
        self._schedule_poll(deal)

    def _step(self, deal: SimOrder, counter: SimCheckout) -> bool:
        """Take the next action that the screen asks for. Return True if the order is finished."""
        machine = counter.machine
        if any(one.committed for one in machine.open_intents) or (
            machine.partial is not None and machine.partial.order.is_settled
        ):
            counter.enter(events.Served())
            return False
        match machine.phase:
            case AwaitingTerminal():
                if self._world.clock.now - deal.card_requested_at > CARD_TIMEOUT_S:
                    counter.enter(events.Cancel())
            case ConfirmingCharge():
                self._report_card_result(deal, counter)
            case ConfirmingServed():
                counter.enter(events.Served() if self._rng.random() < 0.2 else events.NotServed())
            case Unfinished(intent=intent):
                self._retry_tap(deal, counter, intent.card)
            case Armed(basket=basket) | Idle(unpaid=Basket() as basket):
                self._continue_payment(deal, counter, basket)
            case _:
                return self._on_idle(deal, counter)
        return False

    def _on_idle(self, deal: SimOrder, counter: SimCheckout) -> bool:
        """Void a completed order, or ring up again an order lost in a power cut. Return True if it is finished."""
        if deal.is_over:
            if deal.void_afterwards and not self._world.is_healed:
                deal.void_afterwards = deal.is_over = False
                deal.order_attempts = ORDER_ATTEMPTS_MAX
                counter.void_last()
                return False
            return True
        if deal.order_attempts >= ORDER_ATTEMPTS_MAX or not deal.lines or self._world.is_healed:
            self._world.truth.drawers[deal.device.name].on_counter_minor = 0  # The guest takes the cash back.
            return True
        self._ring_up(deal)
        return False

    def _continue_payment(self, deal: SimOrder, counter: SimCheckout, basket: Basket) -> None:
        rung = basket.order
        if rung is None or basket.card:
            self._refund_to_wristband(deal, counter, basket)
        elif rung.refunds_due:
            self._pay(
                deal,
                counter,
                PaymentStep.CARD if rung.refunds_due[0].kind is PaymentMethod.CARD else PaymentStep.CASH,
                rung,
            )
        elif rung.payments and self._rng.random() < self._config.gives_up and not self._world.is_healed:
            counter.enter(events.Cancel())
        elif rung.payments and self._rng.random() < self._config.gives_up:
            counter.ring_up(Operation.SALE, 100)  # The checkout must refuse a new order while this one is open.
        else:
            way = deal.steps.popleft() if deal.steps else PaymentStep.CASH
            self._pay(deal, counter, way if rung.remaining_minor > 0 else PaymentStep.CASH, rung)

    def _refund_to_wristband(self, deal: SimOrder, counter: SimCheckout, basket: Basket) -> None:
        """Present the wristband that paid, or cancel if its guest has left."""
        deal.tap_attempts += 1
        band = next((one for one in deal.guests if card_of(one) == basket.card), None)
        if band is None or deal.tap_attempts > TAP_ATTEMPTS_MAX + len(deal.guests):
            if isinstance(counter.machine.phase, Idle):
                counter.enter(events.PayWristband())
            counter.enter(events.Cancel())
            return
        if isinstance(counter.machine.phase, Idle):
            counter.enter(events.PayWristband())
        self._present(counter, band)

    def _pay(self, deal: SimOrder, counter: SimCheckout, way: PaymentStep, rung: CheckoutOrder) -> None:
        due = rung.refunds_due[0].amount_minor if rung.refunds_due else rung.remaining_minor
        till = self._world.truth.drawers[deal.device.name]
        part = max(1, due * self._rng.randint(2, 7) // 10)
        match way:
            case PaymentStep.CARD:
                deal.card_requested_at, deal.earlier_card_requests = (
                    self._world.clock.now,
                    deal.device.card_terminal.request_count,
                )
                counter.enter(events.PayCard())
            case PaymentStep.CASH if due < 0:
                counter.enter(events.PayCash())
            case PaymentStep.CASH:
                till.on_counter_minor = due
                note = next((note for note in BANKNOTES_MINOR if note >= due), None)
                counter.enter(events.PayCash(note if self._rng.random() < 0.5 else None))
            case PaymentStep.PARTIAL_CASH:
                till.on_counter_minor = part
                counter.enter(events.PayCash(part))
            case _:
                another = way is PaymentStep.ANOTHER_BAND and len(deal.guests) > 1
                guest = deal.guests[another] if deal.guests else None
                if guest is not None:
                    counter.enter(events.PayWristband(part if way is PaymentStep.PARTIAL_BAND else None))
                    self._present(counter, guest)

    def _present(self, counter: SimCheckout, guest: Attendee) -> None:
        """Present the guest's wristband, sometimes too briefly."""
        counter.present(guest.band)
        too_early = self._rng.random() < self._config.walks_away and not self._world.is_healed
        held_s = self._rng.uniform(0.01, 0.15) if too_early else PRESENT_S

        def away() -> None:
            if counter.on_antenna is guest.band:
                counter.remove_wristband()

        self._world.clock.after(held_s, away)

    def _retry_tap(self, deal: SimOrder, counter: SimCheckout, card: bytes) -> None:
        """Present the wristband again, or cancel. A guest who leaves instead returns in the last round."""
        deal.tap_attempts += 1
        guest = next((one for one in deal.guests if card_of(one) == card), None)
        if guest is not None and self._rng.random() < LEAVE_PROBABILITY and not self._world.is_healed:
            deal.guests.remove(guest)
            guest.is_busy = False
            guest.unfinished_at.append(deal.device)
            guest = None
        if guest is None or deal.tap_attempts > TAP_ATTEMPTS_MAX + len(deal.guests):
            counter.enter(events.Cancel())
        else:
            self._present(counter, guest)

    def _report_card_result(self, deal: SimOrder, counter: SimCheckout) -> None:
        """Enter the result shown on the bank card terminal, sometimes without waiting for it to finish."""
        cards = deal.device.card_terminal
        request = cards.last_request if cards.request_count > deal.earlier_card_requests else None
        if request is None:
            counter.enter(events.CardNotCharged())
        elif request.is_finished:
            cards.mark_reported(request)
            counter.enter(events.CardCharged() if request.has_charged else events.CardNotCharged())
        elif self._rng.random() < 0.2:
            request.was_denied = True
            counter.enter(events.CardNotCharged())

    # -- What people see -------------------------------------------------------------------------------------------

    def on_screen(self, device: SimDevice, screen: events.Screen) -> None:
        """Track order completion, and refund late bank card charges."""
        deal = self.open.get(device.name)
        match screen:
            case events.Amber(notice=events.TapNotice.CHARGED_AFTER_ALL):
                device.card_terminal.refund_late_charge()
            case events.Amber(notice=events.TapNotice.CANCELLED | events.TapNotice.PART_CREDITED) if deal is not None:
                deal.is_over, deal.void_afterwards = True, False
            case events.OrderSettled() | events.Green() | events.Amber(notice=events.TapNotice.PAID_BEFORE_RESTART) if (
                deal is not None
            ):
                deal.is_over = True
            case events.Amber(order=CheckoutOrder() as rung) if deal is not None:
                deal.is_over = deal.is_over or rung.is_settled
            case _:
                pass

    def resume_abandoned(self, device: SimDevice) -> None:
        """Take over an order that a screen asks about although no simulated guest is attending to it."""
        if device.name not in self.open and device.certificate.name not in self._adversary_names:
            self._begin(
                SimOrder(
                    device,
                    [],
                    is_over=True,
                    order_attempts=ORDER_ATTEMPTS_MAX,
                    earlier_card_requests=device.card_terminal.request_count,
                )
            )


def card_of(guest: Attendee) -> bytes:
    return card_id(CARD_ID_KEY, guest.band.serial, b"")
