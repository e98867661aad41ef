"""Simulated guests, thieves and staff: the workload of the venue simulator.

A guest visits a checkout in their zone, staff rings up the order, and the guest presents the wristband. Both then react
to the screen: they retry, cancel, answer a prompt, leave or try another checkout.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.formats.offline_limits import Limit
from mesh.testing.scenario import Fault, PeopleConfig
from mesh.testing.venue_sim.attendee import Attendee, CheckoutVisit
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.split_payments import SplitPaymentDriver
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from mesh.testing.venue_sim.wristband_services import CUP_DEPOSIT_MINOR, WristbandServices, cup_return_line
from reader.tap.events import Amber, AnyNotice, Cancel, Green, NotServed, Red, Screen, Served, TapNotice
from reader.tap.phases import Unfinished, Writing
from reader.wristbands.offline_limits import CheckCause, Doubt

PATIENCE_S: Final = 8.0
"""The time after which a guest stops waiting for a result."""
PRESENT_DELAY_S: Final = (0.3, 3.0)
"""The time from ringing up an order to presenting the wristband."""
RETRY_DELAY_S: Final = (0.4, 4.0)
LAST_ROUND_PAUSE_S: Final = 0.5
TAP_S: Final = 0.18
"""The approximate duration of a tap."""
WRITE_POLL_S: Final = 0.003
_CAUSE_NAMES: Final[Mapping[CheckCause, str]] = {
    Limit.CEILING: "spending_limit",
    Limit.TAPS: "tap_limit",
    Limit.PERIOD: "period_limit",
    Limit.VELOCITY: "tap_rate_limit",
    Doubt.BLOCKED: "reported_as_copied",
    Doubt.OUTDATED: "outdated_record",
    Doubt.BALANCE: "unconfirmed_balance",
}


class Crowd:
    """All people at the venue. Implements `ScreenObserver`."""

    def __init__(self, world: World, config: PeopleConfig) -> None:
        self._world = world
        self._config = config
        self.rng = world.make_rng("people")
        zones = [zone.name for zone in world.scenario.zones for _ in range(zone.readers)]
        self.attendees = [
            Attendee(
                f"guest {index}", SimWristband(f"band {index}", index.to_bytes(7, "big")), zones[index % len(zones)]
            )
            for index in range(1, config.count + 1)
        ]
        world.truth.bands = [guest.band for guest in self.attendees]
        self.visits: dict[str, CheckoutVisit] = {}
        """The current visit at each device, by device name."""
        self.turned_away = 0
        self._walks_due = 0
        self._tears_due = 0
        """The numbers of injected `walk_away` and `torn_write` faults still waiting for a tap."""
        self.closing = False
        self.last_round_over = False
        self._peak_factor = max(config.by_hour, default=1.0)
        self._turns: list[Attendee] = []
        self.services = WristbandServices(self, config, self.rng, self._on_wristband_lost)
        self.split_payments = SplitPaymentDriver(world, config, self.is_free, self.idle_with_balance)
        self._sellers: dict[str, list[SimDevice]] = {}
        self._tills: dict[str, list[SimDevice]] = {}
        for device in world.devices.values():
            if device.sells:
                is_till = Role.TILL in device.certificate.roles
                (self._tills if is_till else self._sellers).setdefault(device.zone, []).append(device)

    def add_bar(self, bar: SimDevice) -> None:
        self._sellers.setdefault(bar.zone, []).append(bar)

    def idle_with_balance(self) -> list[Attendee]:
        return [guest for guest in self.attendees if guest.balance_minor and not guest.is_busy and not guest.is_thief]

    def bars(self) -> list[SimDevice]:
        """Return the bars of all zones in a deterministic order."""
        return [bar for zone in sorted(self._sellers) for bar in self._sellers[zone]]

    def send_guest_to(self, bar: SimDevice) -> None:
        """Start a sale at this bar for a random idle guest with a balance."""
        eligible = self.idle_with_balance()
        if eligible and not self.closing:
            guest = self.rng.choice(eligible)
            price = min(guest.balance_minor, self.rng.randint(*self._config.price_cents))
            self.visit(guest, [bar], Operation.SALE, price)

    def replace_checkout(self, dead: SimDevice, spare: SimDevice) -> None:
        for by_zone in (self._sellers, self._tills):
            in_zone = by_zone.get(dead.zone, [])
            if dead in in_zone:
                in_zone[in_zone.index(dead)] = spare

    # -- Orders ----------------------------------------------------------------------------------------------------

    def start_orders(self) -> None:
        if self._config.taps_per_s > 0 and self.attendees:
            self._schedule_order()

    def stop_orders(self) -> None:
        self.closing = True

    def _schedule_order(self) -> None:
        """Schedule the next Poisson arrival at the peak rate. `_on_arrival` thins arrivals to the hour's rate."""
        if not self.closing:
            self._world.clock.after(self.rng.expovariate(self._config.taps_per_s * self._peak_factor), self._on_arrival)

    def _on_arrival(self) -> None:
        limit = self._config.orders_max
        if limit and len(self._world.truth.paid) >= limit:
            self.stop_orders()
        hour = int(self._world.clock.now // 3600) % 24
        rate_share = self._config.by_hour[hour] / self._peak_factor if self._config.by_hour else 1.0
        if rate_share == 0.0 and not self.closing:
            # No orders this hour: skip to the next.
            self._world.clock.at((self._world.clock.now // 3600 + 1) * 3600, self._schedule_order)
            return
        self._schedule_order()
        if rate_share < 1.0 and self.rng.random() >= rate_share:
            return
        attendee = self._next_attendee()
        if attendee.is_busy or attendee.is_thief or self.closing:
            return
        if not self.split_payments.maybe_start(attendee, self._sellers.get(attendee.zone, ())):
            self.place_order(attendee)

    def _next_attendee(self) -> Attendee:
        """Pick attendees round-robin, reshuffling for each round."""
        if not self._turns:
            self._turns = list(self.attendees)
            self.rng.shuffle(self._turns)
        return self._turns.pop()

    def place_order(self, attendee: Attendee) -> None:
        """Buy at a bar in the attendee's zone, or top up at a till if the balance is too low."""
        config, rng = self._config, self.rng
        if rng.random() < config.moves:
            attendee.zone = rng.choice(sorted(self._sellers))
        if self.services.maybe_visit_till(attendee, self._tills_for(attendee)):
            return
        if self.services.maybe_return_cups(attendee, self._sellers.get(attendee.zone, ())):
            return
        price = rng.randint(*config.price_cents)
        tops_up_early = config.tops_up_early > 0 and rng.random() < config.tops_up_early
        if (attendee.balance_minor >= price and not tops_up_early) or attendee.is_thief:
            self.visit(attendee, self._sellers.get(attendee.zone, ()), Operation.SALE, price)
        else:
            amount = rng.randint(*config.top_up_cents) // 100 * 100
            self.visit(attendee, self._tills_for(attendee), Operation.TOP_UP, amount)

    def _tills_for(self, attendee: Attendee) -> Sequence[SimDevice]:
        """Return the tills in the attendee's zone, or all tills if it has none."""
        all_tills = [till for zone in sorted(self._tills) for till in self._tills[zone]]
        return self._tills.get(attendee.zone) or all_tills

    def is_free(self, device: SimDevice) -> bool:
        """Return True if the device's checkout is running and has no customer."""
        has_customer = device.name in self.visits or device.name in self.split_payments.open
        return device.checkout is not None and not has_customer

    def visit(
        self,
        attendee: Attendee,
        devices: Sequence[SimDevice],
        operation: Operation,
        amount_minor: int,
        lost_record: bytes = b"",
    ) -> None:
        """Start an order at a random free device. The attendee is turned away if none is free."""
        free = [candidate for candidate in devices if self.is_free(candidate)]
        if not free:
            self.turned_away += 1
            return
        device = self.rng.choice(free)
        visit = CheckoutVisit(attendee, device, operation, amount_minor, lost_record)
        attendee.is_busy = True
        self.visits[device.name] = visit
        self._ring_up(visit)

    def _ring_up(self, visit: CheckoutVisit) -> None:
        checkout = visit.device.checkout
        assert checkout is not None
        if visit.operation is Operation.VOID:
            visit.tap_id = checkout.void_last()
        elif visit.operation is Operation.DEPOSIT_RETURN:
            visit.tap_id = checkout.ring_up_lines([cup_return_line(visit.amount_minor // CUP_DEPOSIT_MINOR)])
            self._world.truth.deposits_due[visit.tap_id] = visit.amount_minor
        else:
            visit.tap_id = checkout.ring_up(visit.operation, visit.amount_minor, visit.lost_record)
        if self.rng.random() < self._config.cancels:
            self._world.clock.after(self.rng.uniform(*PRESENT_DELAY_S), lambda: self._cancel(visit))
            return
        self._present_later(visit, PRESENT_DELAY_S)
        self._world.clock.after(PATIENCE_S, lambda: self._on_timeout(visit))

    def _cancel(self, visit: CheckoutVisit) -> None:
        if visit.device.checkout is not None:
            visit.device.checkout.enter(Cancel())
        self._end_visit(visit)

    def _present_later(self, visit: CheckoutVisit, pause_s: tuple[float, float]) -> None:
        self._world.clock.after(self.rng.uniform(*pause_s), lambda: self._present(visit))

    def _present(self, visit: CheckoutVisit) -> None:
        checkout = visit.device.checkout
        if visit.is_over or checkout is None:
            return
        visit.attempts += 1
        checkout.present(visit.attendee.band)
        if self._world.is_healed:
            return
        if visit.attendee.planned_tears:
            self._remove_during_write(visit, TAP_S)
        elif self._tears_due:
            self._tears_due -= 1
            self._remove_during_write(visit, TAP_S)
        elif self._walks_due or self.rng.random() < self._config.walks_away:
            due = min(1, self._walks_due)
            self._walks_due -= due
            self._world.clock.after(self.rng.uniform(0.005, TAP_S), lambda: self._walk_off(visit, due))

    def _remove_during_write(self, visit: CheckoutVisit, left_s: float) -> None:
        """Poll for up to `left_s` seconds until the write starts, then remove the wristband."""
        checkout = visit.device.checkout
        if visit.is_over or checkout is None or left_s <= 0.0:
            self._tears_due += not self.closing and not visit.attendee.planned_tears
        elif isinstance(checkout.machine.phase, Writing):
            self._remove_early(visit)
        else:
            self._world.clock.after(WRITE_POLL_S, lambda: self._remove_during_write(visit, left_s - WRITE_POLL_S))

    def walk_away(self) -> bool:
        """Make the next guest remove the wristband during the tap."""
        self._walks_due += 1
        return True

    def tear_write(self) -> bool:
        """Make the next guest remove the wristband during the write."""
        self._tears_due += 1
        return True

    def _count_planned_tear(self, guest: Attendee) -> None:
        """Complete one planned tear. The `torn_twice` fault fires with the last one."""
        guest.planned_tears.pop(0)
        self._world.fired[Fault.TORN_TWICE.value] += not guest.planned_tears

    def _walk_off(self, visit: CheckoutVisit, due: int) -> None:
        """Remove the wristband. If the tap has already finished, pass an injected fault on to the next guest."""
        if not self._remove_early(visit):
            self._walks_due += due

    def _remove_early(self, visit: CheckoutVisit) -> bool:
        """Interrupt a tap by removing the wristband. Return False if the tap has already finished."""
        checkout = visit.device.checkout
        if visit.is_over or checkout is None or checkout.on_antenna is not visit.attendee.band:
            return False
        self._world.fired[Fault.WALK_AWAY.value] += 1
        tears = visit.attendee.band.tears
        checkout.remove_wristband()
        torn = visit.attendee.band.tears - tears
        self._world.fired[Fault.TORN_WRITE.value] += torn
        if torn and visit.attendee.planned_tears:
            self._count_planned_tear(visit.attendee)
            self._world.clock.after(0.0, lambda: self._abandon(visit))
        return True

    def _on_timeout(self, visit: CheckoutVisit) -> None:
        """Abandon a visit that has had no result for too long, for example because the reader is down."""
        if visit.waits_for_check and not visit.is_over:
            visit.waits_for_check = False
            self._world.clock.after(CHECK_TIMEOUT_S, lambda: self._on_timeout(visit))
        elif not visit.is_over:
            checkout = visit.device.checkout
            if checkout is not None and checkout.on_antenna is visit.attendee.band:
                checkout.remove_wristband()
            self._abandon(visit)

    def _end_visit(self, visit: CheckoutVisit) -> None:
        if visit.is_over:
            return
        visit.is_over = True
        visit.attendee.is_busy = False
        self.visits.pop(visit.device.name, None)
        checkout = visit.device.checkout
        if checkout is not None and checkout.on_antenna is visit.attendee.band:
            checkout.remove_wristband()

    # -- Screens ---------------------------------------------------------------------------------------------------

    @property
    def is_busy(self) -> bool:
        """True while a cash, bank card or split payment is in progress."""
        return bool(self.split_payments.open)

    def on_screen(self, device: SimDevice, screen: Screen) -> None:
        self.split_payments.on_screen(device, screen)
        visit = self.visits.get(device.name)
        match screen:
            case Green(intent=intent, balance_minor=balance):
                if visit is not None and visit.tap_id == intent.tap_id:
                    visit.attendee.balance_minor = balance
                    self._on_approved(visit)
            case Red():
                if visit is not None:
                    self._on_declined(visit, screen)
            case Amber(notice=notice, tap_id=tap_id):
                self._world.clock.after(0.0, lambda: self._on_notice(device, notice, tap_id))
            case _:
                pass

    def _on_approved(self, visit: CheckoutVisit) -> None:
        attendee = visit.attendee
        self._count_sale(visit, "paid")
        if visit.device in attendee.unfinished_at:
            attendee.unfinished_at.remove(visit.device)
        self._world.clock.after(0.0, lambda: self._end_visit(visit))
        if not attendee.is_probe and self.services.should_void(visit):
            self._world.clock.after(0.0, lambda: self._void(visit))
        if attendee.is_thief:
            self._world.clock.after(self.rng.uniform(*self._config.clone_pace_s), lambda: self._steal(attendee))

    def _count_sale(self, visit: CheckoutVisit, outcome: str) -> None:
        if visit.operation is Operation.SALE and not visit.attendee.is_thief:
            self._world.truth.honest_sales[outcome] += 1

    def _void(self, visit: CheckoutVisit) -> None:
        """Void the sale just paid, which takes a second tap."""
        if not visit.attendee.is_busy:
            self.visit(visit.attendee, [visit.device], Operation.VOID, visit.amount_minor)

    def _on_declined(self, visit: CheckoutVisit, decline: Red) -> None:
        attendee, refusal = visit.attendee, decline.refusal
        self._count_sale(visit, refusal.reason.value if refusal.cause is None else _CAUSE_NAMES[refusal.cause])
        if not attendee.is_thief:
            attendee.balance_minor = 0 if refusal.reason.value == "not_enough_balance" else attendee.balance_minor
        self._world.clock.after(0.0, lambda: self._end_visit(visit))

    def _on_notice(self, device: SimDevice, notice: AnyNotice, tap_id: bytes) -> None:
        visit = self.visits.get(device.name)
        checkout = device.checkout
        if checkout is None or device.name in self.split_payments.open:
            return
        match notice:
            case TapNotice.STILL_TO_PAY | TapNotice.ASK_TERMINAL | TapNotice.SOLD_BEFORE_RESTART:
                self.split_payments.resume_abandoned(device)
            case TapNotice.PAID_BEFORE_RESTART:
                checkout.enter(Served())
                if visit is not None and visit.tap_id == tap_id:
                    self._end_visit(visit)
            case TapNotice.ASK_SERVED:
                # The order was never approved, but staff sometimes hands out the goods anyway.
                checkout.enter(Served() if self.rng.random() < 0.2 else NotServed())
            case TapNotice.HOLD_AGAIN | TapNotice.UNFINISHED_AT_START:
                self._on_retry_prompt(device, visit, tap_id)
            case TapNotice.CHECK_ANSWERED if visit is not None and visit.tap_id == tap_id:
                self._present_later(visit, RETRY_DELAY_S)
            case TapNotice.BALANCE_SYNCED | TapNotice.TOP_UP_COMPLETED if visit is not None:
                self._present_later(visit, RETRY_DELAY_S)
            case TapNotice.CHECK_UNANSWERED if visit is not None and visit.tap_id == tap_id:
                self._on_check_timeout(visit)
            case TapNotice.CHECK_NEEDED if visit is not None:
                visit.waits_for_check = True
            case TapNotice.NOTHING_TO_VOID if visit is not None:
                self._end_visit(visit)
            case TapNotice.ANOTHER_WRISTBAND | TapNotice.CANNOT_FOLLOW | TapNotice.NOT_THE_ONE_THAT_PAID:
                checkout.enter(Cancel())
                if visit is not None:
                    self._end_visit(visit)
            case _:
                pass

    def _on_check_timeout(self, visit: CheckoutVisit) -> None:
        if self._config.retries_after_timeout:
            self._present_later(visit, RETRY_DELAY_S)
        else:
            self._count_sale(visit, "check_timed_out")
            self._cancel(visit)

    def _on_retry_prompt(self, device: SimDevice, visit: CheckoutVisit | None, tap_id: bytes) -> None:
        if visit is not None and visit.tap_id == tap_id:
            if visit.attempts < 4 and self.rng.random() < self._config.holds_again:
                self._present_later(visit, RETRY_DELAY_S)
            else:
                self._abandon(visit)
        elif visit is None and self.rng.random() < 0.5 and device.checkout is not None:
            # The guest has left. Staff cancels the order half of the time and otherwise leaves it open.
            device.checkout.enter(Cancel())

    def _abandon(self, visit: CheckoutVisit) -> None:
        """Leave a tap unfinished. Staff may cancel it, and the guest may order again elsewhere."""
        attendee = visit.attendee
        attendee.unfinished_at.append(visit.device)
        checkout = visit.device.checkout
        self._end_visit(visit)
        if checkout is not None and isinstance(checkout.machine.phase, Unfinished) and self.rng.random() < 0.5:
            checkout.enter(Cancel())
        if not self.closing and not attendee.planned_tears and self.rng.random() < 0.6:
            self._world.clock.after(self.rng.uniform(*RETRY_DELAY_S), lambda: self._order_again(attendee))

    def _order_again(self, attendee: Attendee) -> None:
        if not attendee.is_busy and not self.closing:
            self.place_order(attendee)

    # -- Thieves ---------------------------------------------------------------------------------------------------

    def _on_wristband_lost(self, band: SimWristband) -> None:
        """Permit a conflict on a lost wristband: a finder may use it, or the till may have missed earlier sales."""
        self._world.truth.cloned_wristbands.add(wristband_id_of(band))

    def add_thief(self, name: str, band: SimWristband, balance_minor: int) -> None:
        thief = Attendee(name, band, self.rng.choice(sorted(self._sellers)), balance_minor, is_thief=True)
        self._steal(thief)

    def _steal(self, thief: Attendee) -> None:
        if not self.closing and not thief.is_busy:
            orders = self.turned_away
            self.place_order(thief)
            if self.turned_away > orders:
                self._world.clock.after(self.rng.uniform(*self._config.clone_pace_s), lambda: self._steal(thief))

    # -- Closing ---------------------------------------------------------------------------------------------------

    def start_last_round(self) -> None:
        """Bring each guest back, one at a time, to the checkouts where they left a tap unfinished."""
        waiting = deque(
            (device, attendee) for attendee in self.attendees for device in attendee.unfinished_at if not device.is_lost
        )
        self._continue_last_round(waiting)

    def _continue_last_round(self, waiting: deque[tuple[SimDevice, Attendee]]) -> None:
        clock = self._world.clock
        if not waiting:
            self.last_round_over = True
            return
        device, attendee = waiting[0]
        if self.is_free(device) and not attendee.is_busy:
            waiting.popleft()
            assert device.checkout is not None
            device.checkout.present(attendee.band)
            checkout = device.checkout
            clock.after(LAST_ROUND_PAUSE_S * 2, checkout.remove_wristband)
        else:
            waiting.rotate(-1)
        clock.after(LAST_ROUND_PAUSE_S, lambda: self._continue_last_round(waiting))
