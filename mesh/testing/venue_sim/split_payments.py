"""Randomised cash, bank card and split payments in the venue simulator.

Staff polls the screen and follows it until the order is complete, even across power cuts. The money that they handle is
recorded independently of the logs, in :mod:`mesh.testing.venue_sim.cash_drawer`.
"""

import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import OrderLine, open_amount_line
from mesh.testing.scenario import PeopleConfig
from mesh.testing.venue_sim.attendee import Attendee
from mesh.testing.venue_sim.cash_drawer import awaits_serving
from mesh.testing.venue_sim.checkout import SimCheckout
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import wristband_id_of
from mesh.testing.venue_sim.wristband_services import cup_return_line
from reader.orders.intent import Basket
from reader.orders.order import CheckoutOrder
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, ConfirmingServed, Idle, Unfinished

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
    CASH = auto()
    PARTIAL_CASH = auto()
    CARD = auto()
    BAND = auto()
    PARTIAL_BAND = auto()
    ANOTHER_BAND = auto()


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
class SplitOrderJob:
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

    def __init__(
        self,
        world: World,
        config: PeopleConfig,
        is_free: Callable[[SimDevice], bool],
        idle_with_balance: Callable[[], list[Attendee]],
    ) -> None:
        self._world, self._config = world, config
        self._is_free, self._idle_with_balance = is_free, idle_with_balance
        self._rng: random.Random = world.make_rng("deals")
        self._credit = INITIAL_CREDIT
        self._turns: list[Sequence[PaymentStep]] = []
        self._adversary_names = {enrolled.certificate.name for _, enrolled in world.adversaries}
        self.open: dict[str, SplitOrderJob] = {}
        """The order in progress at each device, by device name."""

    # -- Starting an order -----------------------------------------------------------------------------------------

    def maybe_start(self, guest: Attendee, bars: Sequence[SimDevice]) -> bool:
        """Start an order and return True if one is due. Credit accumulates per guest, so even short runs get some."""
        self._credit += self._config.other_ways
        free = [bar for bar in bars if self._is_free(bar) and bar.certificate.name not in self._adversary_names]
        if self._credit < 1.0 or not free or guest.planned_tears:
            return False
        self._credit -= 1.0
        steps, guests = self._next_sequence(guest), [guest]
        if PaymentStep.ANOTHER_BAND in steps:
            others = [other for other in self._idle_with_balance() if other is not guest and not other.planned_tears]
            guests += self._rng.sample(others, min(1, len(others)))
        job = SplitOrderJob(self._rng.choice(free), guests, self._draw_lines(), deque(steps))
        job.void_afterwards = self._rng.random() < self._config.returns
        self._begin(job)
        if self._rng.random() < self._config.loses_power:
            self._schedule_power_cut(job.device, self._rng.randint(1, 1 + 2 * len(steps)))
        self._ring_up(job)
        return True

    def _next_sequence(self, guest: Attendee) -> Sequence[PaymentStep]:
        """Pick payment sequences round-robin, skipping those with a wristband if the guest has no balance."""
        if not self._turns:
            self._turns = self._rng.sample(PAYMENT_SEQUENCES, len(PAYMENT_SEQUENCES))
        eligible = [steps for steps in self._turns if guest.balance_minor or not WRISTBAND_STEPS & set(steps)]
        steps = eligible[-1] if eligible else (PaymentStep.CASH,)
        if eligible:
            self._turns.remove(steps)
        return steps

    def _draw_lines(self) -> tuple[OrderLine, ...]:
        """Draw a purchase, a purchase with a cup deposit refund, or a deposit refund alone."""
        price, draw = self._rng.randint(*self._config.price_cents), self._rng.random()
        cups = cup_return_line(2)
        if draw < 0.1:
            return (cups,)
        return (open_amount_line(price), cups) if draw < 0.3 and price > 200 else (open_amount_line(price),)

    def _begin(self, job: SplitOrderJob) -> None:
        self.open[job.device.name] = job
        for guest in job.guests:
            guest.is_busy = True
        self._schedule_poll(job)

    def _schedule_poll(self, job: SplitOrderJob) -> None:
        self._world.clock.after(self._rng.uniform(*POLL_S), partial(self._poll, job))

    def _ring_up(self, job: SplitOrderJob) -> None:
        job.order_attempts += 1
        if job.device.checkout is not None:
            job.device.checkout.ring_up_lines(job.lines)

    def _schedule_power_cut(self, device: SimDevice, commits: int) -> None:
        """Cut the power during the n-th commit from now. The commit may survive, but its screen is never shown."""
        left = commits

        def on_commit_start(duration_s: float) -> None:
            nonlocal left
            left -= 1
            if left == 0 and not self._world.is_healed:
                device.storage.on_commit_start = lambda duration_s: None
                off_s = self._rng.uniform(*POWER_OFF_S)
                self._world.clock.after(self._rng.uniform(0.0, duration_s), lambda: device.power_cut(off_s))

        device.storage.on_commit_start = on_commit_start

    # -- Staff actions ---------------------------------------------------------------------------------------------

    def _poll(self, job: SplitOrderJob) -> None:
        checkout = job.device.checkout
        if job.device.is_lost or (checkout is not None and checkout.is_idle and self._step(job, checkout)):
            del self.open[job.device.name]
            for guest in job.guests:
                guest.is_busy = False
            return
        self._schedule_poll(job)

    def _step(self, job: SplitOrderJob, checkout: SimCheckout) -> bool:
        """Take the next action that the screen asks for. Return True if the order is finished."""
        machine = checkout.machine
        if awaits_serving(machine):
            checkout.enter(events.Served())
            return False
        match machine.phase:
            case AwaitingTerminal():
                if self._world.clock.now - job.card_requested_at > CARD_TIMEOUT_S:
                    checkout.enter(events.Cancel())
            case ConfirmingCharge():
                self._report_card_result(job, checkout)
            case ConfirmingServed():
                checkout.enter(events.Served() if self._rng.random() < 0.2 else events.NotServed())
            case Unfinished(intent=intent):
                self._retry_tap(job, checkout, intent.card)
            case Armed(basket=basket) | Idle(unpaid=Basket() as basket):
                self._continue_payment(job, checkout, basket)
            case _:
                return self._on_idle(job, checkout)
        return False

    def _on_idle(self, job: SplitOrderJob, checkout: SimCheckout) -> bool:
        """Void a completed order, or ring up again an order lost in a power cut. Return True if it is finished."""
        if job.is_over:
            if job.void_afterwards and not self._world.is_healed:
                job.void_afterwards = job.is_over = False
                job.order_attempts = ORDER_ATTEMPTS_MAX
                checkout.void_last()
                return False
            return True
        if job.order_attempts >= ORDER_ATTEMPTS_MAX or not job.lines or self._world.is_healed:
            self._world.truth.drawers[job.device.name].on_counter_minor = 0  # The guest takes the cash back.
            return True
        self._ring_up(job)
        return False

    def _continue_payment(self, job: SplitOrderJob, checkout: SimCheckout, basket: Basket) -> None:
        order = basket.order
        if order is None or basket.card:
            self._refund_to_wristband(job, checkout, basket)
        elif order.refunds_due:
            by_card = order.refunds_due[0].kind is PaymentMethod.CARD
            self._pay(job, checkout, PaymentStep.CARD if by_card else PaymentStep.CASH, order)
        elif order.payments and self._rng.random() < self._config.gives_up and not self._world.is_healed:
            checkout.enter(events.Cancel())
        elif order.payments and self._rng.random() < self._config.gives_up:
            checkout.ring_up(Operation.SALE, 100)  # The checkout must refuse a new order while this one is open.
        else:
            step = job.steps.popleft() if job.steps else PaymentStep.CASH
            self._pay(job, checkout, step if order.remaining_minor > 0 else PaymentStep.CASH, order)

    def _refund_to_wristband(self, job: SplitOrderJob, checkout: SimCheckout, basket: Basket) -> None:
        """Present the wristband that paid, or cancel if its guest has left."""
        job.tap_attempts += 1
        payer = next((guest for guest in job.guests if wristband_id_of(guest.band) == basket.card), None)
        if isinstance(checkout.machine.phase, Idle):
            checkout.enter(Pay(PaymentMethod.WRISTBAND))
        if payer is None or job.tap_attempts > TAP_ATTEMPTS_MAX + len(job.guests):
            checkout.enter(events.Cancel())
        else:
            self._present(checkout, payer)

    def _pay(self, job: SplitOrderJob, checkout: SimCheckout, step: PaymentStep, order: CheckoutOrder) -> None:
        due = order.refunds_due[0].amount_minor if order.refunds_due else order.remaining_minor
        drawer = self._world.truth.drawers[job.device.name]
        part = max(1, due * self._rng.randint(2, 7) // 10)
        match step:
            case PaymentStep.CARD:
                job.card_requested_at = self._world.clock.now
                job.earlier_card_requests = job.device.card_terminal.request_count
                checkout.enter(Pay(PaymentMethod.CARD))
            case PaymentStep.CASH if due < 0:
                checkout.enter(Pay(PaymentMethod.CASH))
            case PaymentStep.CASH:
                drawer.on_counter_minor = drawer.in_coins(due)
                note = next((note for note in BANKNOTES_MINOR if note >= due), None)
                checkout.enter(Pay(PaymentMethod.CASH, note if self._rng.random() < 0.5 else None))
            case PaymentStep.PARTIAL_CASH:
                drawer.on_counter_minor = drawer.in_coins(part)
                checkout.enter(Pay(PaymentMethod.CASH, part))
            case _:
                another = step is PaymentStep.ANOTHER_BAND and len(job.guests) > 1
                guest = job.guests[another] if job.guests else None
                if guest is not None:
                    checkout.enter(Pay(PaymentMethod.WRISTBAND, part if step is PaymentStep.PARTIAL_BAND else None))
                    self._present(checkout, guest)

    def _present(self, checkout: SimCheckout, guest: Attendee) -> None:
        """Present the guest's wristband, sometimes too briefly."""
        checkout.present(guest.band)
        too_early = self._rng.random() < self._config.walks_away and not self._world.is_healed
        duration_s = self._rng.uniform(0.01, 0.15) if too_early else PRESENT_S

        def remove() -> None:
            if checkout.on_antenna is guest.band:
                checkout.remove_wristband()

        self._world.clock.after(duration_s, remove)

    def _retry_tap(self, job: SplitOrderJob, checkout: SimCheckout, band_id: bytes) -> None:
        """Present the wristband again, or cancel. A guest who leaves instead returns in the last round."""
        job.tap_attempts += 1
        guest = next((other for other in job.guests if wristband_id_of(other.band) == band_id), None)
        if guest is not None and self._rng.random() < LEAVE_PROBABILITY and not self._world.is_healed:
            job.guests.remove(guest)
            guest.is_busy = False
            guest.unfinished_at.append(job.device)
            guest = None
        if guest is None or job.tap_attempts > TAP_ATTEMPTS_MAX + len(job.guests):
            checkout.enter(events.Cancel())
        else:
            self._present(checkout, guest)

    def _report_card_result(self, job: SplitOrderJob, checkout: SimCheckout) -> None:
        """Enter the result shown on the bank card terminal, sometimes without waiting for it to finish."""
        terminal = job.device.card_terminal
        request = terminal.last_request if terminal.request_count > job.earlier_card_requests else None
        if request is None:
            checkout.enter(events.CardNotCharged())
        elif request.is_finished:
            terminal.mark_reported(request)
            checkout.enter(events.CardCharged() if request.has_charged else events.CardNotCharged())
        elif self._rng.random() < 0.2:
            request.was_denied = True
            checkout.enter(events.CardNotCharged())

    # -- Screens ---------------------------------------------------------------------------------------------------

    def on_screen(self, device: SimDevice, screen: events.Screen) -> None:
        """Track order completion, and refund late bank card charges."""
        job = self.open.get(device.name)
        match screen:
            case events.Amber(notice=events.TapNotice.CHARGED_AFTER_ALL):
                device.card_terminal.refund_late_charge()
            case events.Amber(notice=events.TapNotice.CANCELLED | events.TapNotice.PART_CREDITED) if job is not None:
                job.is_over, job.void_afterwards = True, False
            case events.OrderSettled() | events.Green() | events.Amber(notice=events.TapNotice.PAID_BEFORE_RESTART) if (
                job is not None
            ):
                job.is_over = True
            case events.Amber(order=CheckoutOrder() as order) if job is not None:
                job.is_over = job.is_over or order.is_settled
            case _:
                pass

    def resume_abandoned(self, device: SimDevice) -> None:
        """Take over an order that a screen asks about although no simulated guest is attending to it."""
        if device.name not in self.open and device.certificate.name not in self._adversary_names:
            job = SplitOrderJob(device, [], is_over=True, order_attempts=ORDER_ATTEMPTS_MAX)
            job.earlier_card_requests = device.card_terminal.request_count
            self._begin(job)
