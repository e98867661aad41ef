"""Cashiers who follow the screens, and note each write to a wristband in the ground truth."""

from __future__ import annotations

import random
from collections import defaultdict
from typing import Final

from mesh.core.kinds import Operation
from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Green, Screen, TapNotice
from reader.tap.phases import Idle
from tests.simulators.people.books.truth import Purpose, Write
from tests.simulators.people.counter import NO_MISHAP, Mishap, describe, is_notice
from tests.simulators.people.station import Chip, Station, Tear
from tests.simulators.people.truth import euros
from tests.simulators.people.venue import Venue

_POSTED: Final = {TapNotice.CREDIT_POSTED, TapNotice.BALANCE_SYNCED}


class Cashiers:
    def __init__(self, venue: Venue, seed: int, story: list[str]) -> None:
        self.writes = defaultdict[Chip, list[Write]](list)
        self._venue, self._rng, self._story = venue, random.Random(seed), story
        self._open: dict[bytes, Write] = {}
        """The writes without an outcome, by tap id."""
        self._failed = defaultdict[Station, dict[bytes, bytes]](dict)
        """The data of the unfinished taps that did not reach their wristbands, by tap id."""
        self._abandoned: dict[bytes, int] = {}
        """When each of those ended, by its data."""
        self._torn = set[tuple[Station, Chip]]()
        self._last_read: Write | None = None

    def balance(self, chip: Chip) -> int:
        return sum(write.change for write in self.writes[chip])

    def order(
        self,
        station: Station,
        chip: Chip,
        order: NewOrder,
        mishap: Mishap = NO_MISHAP,
        *,
        by_card: bool = False,
        answer: events.Served | events.NotServed | None = None,
    ) -> Screen:
        """Run an order, and return its last screen. `answer` is whether staff keep a cancelled top-up's money."""
        self.return_to(station, chip)
        station.enter(events.Arm(order.to_basket(self._rng.randbytes(NONCE_BYTES), 0)))
        name = "void" if order.corrects else "ticket" if order.credit else order.operation.name.lower()
        notes = [f"{name} {euros(order.amount_minor)}"]
        if by_card:
            notes.append(self._use_terminal(station))
        screen = self._tap(station, chip, mishap.tear)
        if mishap.tear is not None and is_notice(screen, TapNotice.HOLD_AGAIN):
            notes.append(f"torn {mishap.tear.name.lower()} the write" + ", restart" * mishap.restarts)
            if mishap.restarts:
                station.restart()
                self._last_read = None
            if mishap.cancels:
                self._torn.add((station, chip))
                self._observe(station, station.enter(events.Cancel()))
                if answer is not None:
                    notes.append("money kept" if answer == events.Served() else "money returned")
                    if answer == events.NotServed() and station.last_write and station.last_write.tap_id in self._open:
                        self._open[station.last_write.tap_id].paid = 0
                    self._observe(station, station.enter(answer))
            else:
                screen = self._tap(station, chip)
        if (saved := station.checkout.machine.partial) is not None and saved.order.is_card_refund:
            notes.append(self._use_terminal(station))
        self._finish(station, chip, ", ".join([*notes, describe(screen)]))
        return screen

    def return_to(self, station: Station, chip: Chip) -> None:
        """Present a wristband if it left a torn tap at this reader."""
        if (station, chip) in self._torn:
            self.look(station, chip)

    def look(self, station: Station, chip: Chip) -> None:
        self._torn.discard((station, chip))
        self._finish(station, chip, describe(self._tap(station, chip)))

    def attend(self) -> None:
        """Sync, and let the readers act on what they have read and heard."""
        self._venue.sync()
        for station in self._venue.readers:
            while screens := station.tick():
                self._observe(station, screens)
            self._venue.sync()

    def _use_terminal(self, station: Station) -> str:
        station.enter(Pay(PaymentMethod.CARD))
        return "by card"

    def _finish(self, station: Station, chip: Chip, told: str) -> None:
        if station.checkout.machine.phase != Idle() or station.checkout.machine.partial is not None:
            self._observe(station, station.enter(events.Cancel()))
        if station.is_till and self._last_read is not None:
            self._last_read.seen.append(self._venue.knowledge.add(station.name))
        self._story.append(f"{chip.name} at {station.name}: {told}")
        self.attend()

    def _tap(self, station: Station, chip: Chip, tear: Tear | None = None) -> Screen:
        """Present the wristband, and again after a balance sync or an online check."""
        screens = self._present(station, chip, tear)
        if is_notice(screens[-1], TapNotice.CHECK_NEEDED):
            self._venue.sync()
            if not station.tick():
                self._venue.wait(CHECK_TIMEOUT_S + 1)
                station.tick()
        elif not any(is_notice(screen, TapNotice.BALANCE_SYNCED) for screen in screens):
            return next((screen for screen in screens if isinstance(screen, Green)), screens[-1])
        return self._tap(station, chip, tear)

    def _present(self, station: Station, chip: Chip, tear: Tear | None) -> list[Screen]:
        writes, before = self.writes[chip], chip.state.data
        self._last_read = writes[-1] if writes else None
        screens = station.present(chip, tear)
        if (intent := station.last_write) is not None and chip.state.data != intent.written:
            self._failed[station][intent.tap_id] = intent.written
        elif intent is not None and before != intent.written:
            paid = change = intent.amount_minor * (1 if intent.operation is Operation.TOP_UP else -1)
            if intent.operation is Operation.REISSUE:
                paid, change = 0, intent.amount_minor - self.balance(chip)
            is_sale, attempt = intent.operation is Operation.SALE, self._abandoned.get(intent.written)
            purpose = Purpose.GOODS if is_sale else Purpose.TICKET if intent.credit else Purpose.MONEY
            begun = self._venue.knowledge.add(station.name)
            writes.append(Write(station.name, purpose, begun, change, paid, earlier_attempt=attempt))
            self._open[intent.tap_id] = writes[-1]
        if isinstance(question := screens[-1], Amber) and question.notice is TapNotice.ASK_SERVED:
            is_written = question.tap_id in self._open
            screens += station.enter(events.Served() if is_written else events.NotServed())
        self._observe(station, screens)
        return screens

    def _observe(self, station: Station, screens: list[Screen]) -> None:
        """Note the outcome of each tap that the device no longer shows as unfinished."""
        unfinished = {intent.tap_id for intent in station.checkout.machine.torn_intents}
        posted = {one.intent.tap_id for one in screens if isinstance(one, Green)}
        posted |= {one.tap_id for one in screens if isinstance(one, Amber) and one.notice in _POSTED}
        if (saved := station.checkout.machine.partial) is not None and saved.order.is_card_refund:
            posted.add(saved.order.nonce)
        for tap_id in sorted(self._failed[station].keys() - unfinished):
            self._abandoned.setdefault(self._failed[station].pop(tap_id), self._venue.knowledge.add(station.name))
        for tap_id, write in list(self._open.items()):
            if write.device == station.name and tap_id not in unfinished:
                del self._open[tap_id]
                write.ended = self._venue.knowledge.add(station.name)
                if tap_id not in posted:
                    write.paid, write.is_cancelled = 0, True
