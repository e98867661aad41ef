"""Faults in which a credit could go missing: a torn cup return, and a late credit to a replaced wristband.

Each is a scripted episode. If another fault or a declined tap spoils it, it starts over with another guest.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.testing.scenario import Fault
from mesh.testing.venue_sim.attendee import Attendee, CheckoutVisit
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.people import WRITE_POLL_S, Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import wristband_id_of
from mesh.testing.venue_sim.wristband_services import CUP_DEPOSIT_MINOR
from mesh.testing.virtual.coroutines import run_coroutine, sleep, wait_for
from reader.tap.phases import Writing

RETRY_S: Final = 1.0
QUEUE_POLL_S: Final = 0.02
QUEUE_S_MAX: Final = 8.0
"""The longest that a guest waits for a free till."""
CREDIT_MINOR: Final = 12 * CUP_DEPOSIT_MINOR
"""Large enough that a finder's purchase usually leaves some of it to carry over."""


class CreditFaults:
    """Fault injectors. Each starts an episode, and the fault fires when that is complete."""

    def __init__(self, world: World, crowd: Crowd) -> None:
        self.pending = 0
        """The number of episodes that have started and are not complete."""
        self._world = world
        self._crowd = crowd
        self._rng = world.make_rng("credit faults")

    def tear_return(self) -> bool:
        """Tear the writes of cup returns at bars, until a guest completes one by tapping again."""
        return self._start(Fault.TORN_RETURN, self._try_torn_return)

    def credit_late(self) -> bool:
        """Credit a wristband at an offline checkout, and replace it at a till that has not heard of the credit."""
        return self._start(Fault.LATE_CREDIT, self._try_late_credit)

    def _start(self, fault: Fault, attempt: Callable[[Attendee], Awaitable[bool]]) -> bool:
        async def repeat() -> None:
            while True:
                guests = [guest for guest in self._crowd.idle_with_balance() if not guest.planned_tears]
                if guests and await attempt(self._rng.choice(guests)):
                    break
                await sleep(self._world.clock, RETRY_S)
            self._world.fired[fault.value] += 1
            self.pending -= 1

        self.pending += 1
        run_coroutine(repeat(), lambda: not self._world.is_healed, lambda _: None)
        return True

    async def _try_torn_return(self, guest: Attendee) -> bool:
        bars = [device for device in self._free_checkouts() if not _is_till(device)]
        if not bars:
            return False
        visit = self._start_credit(guest, self._rng.choice(bars))
        checkout = visit.device.checkout
        assert checkout is not None
        await wait_for(
            self._world.clock, lambda: visit.is_over or isinstance(checkout.machine.phase, Writing), WRITE_POLL_S
        )
        if visit.is_over:
            return False
        tears = guest.band.tears
        checkout.remove_wristband()
        if guest.band.tears == tears:
            return False
        return await self._is_approved(visit)

    async def _try_late_credit(self, guest: Attendee) -> bool:
        band_id = wristband_id_of(guest.band)
        checkouts = self._free_checkouts()
        if not checkouts or guest.unfinished_at or band_id in self._world.truth.cloned_wristbands:
            return False
        offline = self._rng.choice(checkouts)
        tills = [device for device in self._world.honest if _is_till(device) and device is not offline]
        if not any(till.is_up for till in tills):
            return False
        with self._disconnected(offline):
            if not await self._is_approved(self._start_credit(guest, offline)):
                return False
            await self._queue_at(tills)
            if guest.is_busy or not self._crowd.services.lose_and_reissue(guest, tills):
                return False
            (reissue,) = (visit for visit in self._crowd.visits.values() if visit.attendee is guest)
            return await self._is_approved(reissue)

    def _free_checkouts(self) -> list[SimDevice]:
        return [device for device in self._world.honest if self._crowd.is_free(device)]

    def _start_credit(self, guest: Attendee, device: SimDevice) -> CheckoutVisit:
        operation = Operation.TOP_UP if _is_till(device) else Operation.DEPOSIT_RETURN
        self._crowd.visit(guest, [device], operation, CREDIT_MINOR)
        return self._crowd.visits[device.name]

    async def _is_approved(self, visit: CheckoutVisit) -> bool:
        await wait_for(self._world.clock, lambda: visit.is_over, QUEUE_POLL_S)
        return visit.tap_id in self._world.truth.paid

    async def _queue_at(self, tills: list[SimDevice]) -> None:
        clock = self._world.clock
        deadline = clock.now + QUEUE_S_MAX
        await wait_for(clock, lambda: clock.now > deadline or any(map(self._crowd.is_free, tills)), QUEUE_POLL_S)

    @contextmanager
    def _disconnected(self, device: SimDevice) -> Iterator[None]:
        blocked = self._world.network.blocked_pairs
        pairs = {frozenset((device.name, other)) for other in self._world.devices} - blocked
        blocked.update(pairs)
        self._world.network_changed()
        yield
        blocked.difference_update(pairs)
        self._world.network_changed()


def _is_till(device: SimDevice) -> bool:
    return Role.TILL in device.certificate.roles
