"""The steps of a history: what honest guests do, what happens to readers, and how the manager responds."""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Kind, Operation
from mesh.office.adjustments.manual import plan_cancellation
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import AdjustmentPlan, adjustment_id
from mesh.office.sign_off import sign_off
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES
from mesh.payments.views.adjusting import Verdict
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from reader.card import BLANK_SLOT
from reader.register.last_top_up import find_last_top_up
from reader.tap.commands import NewOrder
from reader.tap.events import NotServed, Red, Served
from tests.simulators.people.books.cashiers import Cashiers
from tests.simulators.people.books.truth import BooksAssertion
from tests.simulators.people.counter import Counters
from tests.simulators.people.evening import STEP_S, Step, pick
from tests.simulators.people.manager import Manager
from tests.simulators.people.station import Chip, Station, complete
from tests.simulators.people.truth import Violation, Wristband
from tests.simulators.people.venue import Venue

BLANK_SLOTS: Final = {"Ann": BLANK_SLOT, "Bob": bytes(MAC_RECORD_BYTES)}
"""Ann's chip has signed records, and Bob's is an NTAG21x."""


class Festival:
    def __init__(self, venue: Venue, seed: int) -> None:
        counters = Counters(venue, seed)
        self.venue, self.story, self._manager = venue, counters.story, Manager(counters)
        self.cashiers, self.devices = Cashiers(venue, seed, self.story), list(venue.readers)
        self.chips = [
            Chip(name, Wristband(name), SimWristband(name, name.encode().ljust(7), [blank, blank]))
            for name, blank in BLANK_SLOTS.items()
        ]
        self.violations: list[Violation] = []
        self.purchases = self.declined = 0
        """Both count only the purchases that the guest could afford."""
        self._lost: list[Station] = []
        self._revoked = set[str]()

    def run(self, step: Step) -> None:
        getattr(self, step.action)(step)
        self.cashiers.attend()
        self.venue.wait(STEP_S)

    def _reader(self, step: Step) -> Station:
        return pick(self.venue.readers, step.device)

    def _chip(self, card: bytes) -> Chip:
        return next(chip for chip in self.chips if wristband_id_of(chip.memory) == card)

    def _till(self, step: Step) -> Station:
        return pick([station for station in self.venue.readers if station.is_till], step.device)

    # -- Guests ----------------------------------------------------------------------------------------------------

    def top_up(self, step: Step) -> None:
        chip, order = self.chips[step.guest], NewOrder(Operation.TOP_UP, 3 * step.amount)
        answer = (None, Served(), NotServed())[step.choice % 3]
        self.cashiers.order(self._till(step), chip, order, step.mishap, by_card=step.choice % 2 == 1, answer=answer)

    def void_top_up(self, step: Step) -> None:
        till = self._till(step)
        if (last := find_last_top_up(till.own_entries())) and (top_up := last.top_up).amount_minor:
            card, credit = top_up.record.card, top_up.payment.credit_part
            order = NewOrder(Operation.PAYOUT, top_up.amount_minor, card=card, corrects=top_up, credit=credit)
            self.cashiers.order(till, self._chip(card), order, step.mishap)

    def buy(self, step: Step) -> None:
        """A bar may decline only a balance that it cannot confirm, after a revocation or a returned top-up."""
        station, chip = self._reader(step), self.chips[step.guest]
        writes, balance = self.cashiers.writes[chip], self.cashiers.balance(chip)
        is_affordable = step.amount <= min(balance, sum(write.paid for write in writes))
        known = [write for write in writes if self.venue.knowledge.knows(station.name, write.ended)]
        certain = sum(min(0, one.paid) if one.device in self._revoked else one.paid for one in known)
        screen = self.cashiers.order(station, chip, NewOrder(Operation.SALE, step.amount), step.mishap)
        self.purchases += is_affordable
        if is_affordable and isinstance(screen, Red):
            self.declined += 1
            has_unpaid_credit = any(write.is_cancelled and write.change > 0 for write in writes)
            if not (self._revoked or has_unpaid_credit) or balance <= certain:
                message = f"{station.name} declines {chip.name}: {screen.refusal.explanation}"
                self.violations.append(Violation(BooksAssertion.GUEST_SERVED, message))

    def pay_out(self, step: Step) -> None:
        self.cashiers.order(self._till(step), self.chips[step.guest], NewOrder(Operation.PAYOUT, 0), step.mishap)

    def check_balance(self, step: Step) -> None:
        self.cashiers.look(self._till(step), self.chips[step.guest])

    # -- Devices ---------------------------------------------------------------------------------------------------

    def partition(self, step: Step) -> None:
        station = self._reader(step)
        station.zone = 1 + self.devices.index(station)
        self.story.append(f"{station.name} is cut off")

    def reconnect(self, step: Step) -> None:
        self.story.append("All devices that are left are connected")
        for station in self.venue.readers:
            station.zone = 0

    def lose(self, step: Step) -> None:
        station = self._reader(step)
        if any(other.is_till for other in self.venue.readers if other is not station):
            self.venue.readers.remove(station)
            self.venue.stations.remove(station)
            self._lost.append(station)
            self.story.append(f"{station.name} is lost")

    def find(self, step: Step) -> None:
        """Put a lost reader back into service. Load a revoked one's disk instead, and perhaps move its cutoff."""
        if not self._lost:
            return
        venue, station = self.venue, self._lost.pop()
        self.story.append(f"{station.name} is found")
        if station.name in self._revoked:
            venue.load(station, venue.office)
            statement = venue.office.views.returns.draft(station.certificate.serial, is_back=True)
            venue.publish(Kind.DEVICE_RETURN, statement.encode())
            if step.choice % 2:
                self._manager.revoke(station, None, [])
        else:
            station.zone = 0
            station.restart()
            venue.readers.append(station)
            venue.stations.append(station)

    # -- The manager -----------------------------------------------------------------------------------------------

    def revoke(self, step: Step) -> None:
        for station in self._lost:
            self._manager.revoke(station, None, [])
            self._revoked.add(station.name)

    def write_off(self, step: Step) -> None:
        office = self.venue.office
        for device in (one.certificate for one in self._lost if one.name not in self._revoked):
            self._sign(f"night write-off '{device.name}'", plan_missing_taps(office.as_holdings(), [device]))
            complete(sign_off(office.as_device(), [device], SignOffType.LOST))

    def decide_missing_taps(self) -> None:
        """Accept the taps that are in doubt, then cancel each such gap in which its guest made no real tap."""
        office = self.venue.office.as_holdings()
        self._sign("adjust missing-taps", plan_missing_taps(office))
        accepted = plan_missing_taps(office, verdict=Verdict.ACCEPT)
        self._sign("adjust missing-taps --decide accept", accepted)
        for adjustment in accepted.adjustments:
            if (gap := adjustment.gap) is not None and adjustment.wristband_minor:
                writes = self.cashiers.writes[self._chip(adjustment.card)][gap.first_seq - 1 : gap.last_seq]
                if all(write.is_cancelled and self.survives(write.ended) for write in writes):
                    self._sign("adjust cancel", plan_cancellation(office, adjustment_id(adjustment)))

    def survives(self, moment: int | None) -> bool:
        return self.venue.knowledge.knows(self.venue.office.name, moment)

    def _sign(self, told: str, plan: AdjustmentPlan) -> None:
        amounts, doubts = [one.amounts[:3] for one in plan.adjustments], [str(one.doubt) for one in plan.undecided]
        self.story.append(f"Office runs {told}: posts {amounts}, leaves {doubts}")
        self.venue.publish(Kind.MANAGER_ADJUSTMENT, *(body for _, body in plan.entries))
