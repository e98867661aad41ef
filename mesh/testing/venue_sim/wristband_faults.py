"""Wristband faults: cloning, rollback, forgery, and consecutive torn writes at two bars."""

from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import (
    RECORD_BYTES,
    RECORD_SIGNATURE_BYTES,
    SIGNED_RECORD_BYTES,
    record_hash,
)
from mesh.testing.venue_sim.attendee import Attendee
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import wristband_id_of
from mesh.values import replace
from reader.card import ValidWristband, read_card

TEAR_RANGES: Final = ((RECORD_BYTES, SIGNED_RECORD_BYTES - 1), (31, 33))
"""Byte ranges of the two tears: after a complete record, then inside the four bytes that identify its writer."""
NEXT_BAR_S: Final = 2.0
BARS_TRIED_MAX: Final = 5
FORGED_MINOR: Final = 10_000


class WristbandFaults:
    """Fault injectors. Each returns False if no suitable guest is available yet."""

    def __init__(self, world: World, crowd: Crowd) -> None:
        self._world, self._crowd, self._rng = world, crowd, crowd.rng

    def clone(self) -> bool:
        """Give a thief a clone of a wristband that has a balance."""
        eligible = self._crowd.idle_with_balance()
        if not eligible:
            return False
        victim = self._rng.choice(eligible)
        self._world.truth.cloned_wristbands.add(wristband_id_of(victim.band))
        self._crowd.add_thief(f"thief of {victim.name}", victim.band.clone(), victim.balance_minor)
        return True

    def roll_back(self) -> bool:
        """Make a guest restore older contents to their wristband and buy with it."""
        eligible = [guest for guest in self._crowd.attendees if not guest.is_busy and not guest.is_thief]
        eligible = [guest for guest in eligible if len(guest.band.history) > 2]
        if not eligible:
            return False
        cheat = self._rng.choice(eligible)
        if not cheat.band.roll_back(self._rng.randint(1, 2)):
            return False
        self._world.truth.cloned_wristbands.add(wristband_id_of(cheat.band))
        cheat.balance_minor = 1_000_000
        self._crowd.place_order(cheat)
        return True

    def forge_balance(self) -> bool:
        """Make a guest write a higher balance to their wristband without a key, and buy with it."""
        eligible = self._crowd.idle_with_balance()
        bars = [bar for bar in self._crowd.bars() if bar.process is not None]
        if not eligible or not bars:
            return False
        first = self._rng.choice(eligible)
        # Find the current record as a bar would, since a torn slot can look newer. An eavesdropper could learn this.
        key_sets = [bar.process.views.devices.sealing_keys for bar in bars if bar.process is not None]
        read = ((guest, read_card(guest.band.content, keys)) for guest in (first, *eligible) for keys in key_sets)
        found = next(((guest, content) for guest, content in read if isinstance(content, ValidWristband)), None)
        if found is None:
            return False
        cheat, content = found
        record, parent = content.record, record_hash(content.record.encode())[:8]
        inflated = replace(record, seq=record.seq + 1, balance=record.balance + FORGED_MINOR, parent=parent)
        forged = inflated.encode() + self._rng.randbytes(RECORD_SIGNATURE_BYTES)
        cheat.band.begin_write()
        cheat.band.write(content.idle, forged)
        self._world.truth.forged_slots.add(forged)
        self._crowd.place_order(cheat)
        return True

    def tear_twice(self) -> bool:
        """Tear a write at one bar, then tear another bar's write to the same slot."""
        cloned = self._world.truth.cloned_wristbands
        eligible = [
            guest
            for guest in self._crowd.idle_with_balance()
            if wristband_id_of(guest.band) not in cloned and not guest.planned_tears
        ]
        if not eligible:
            return False
        guest = self._rng.choice(eligible)
        guest.planned_tears = list(TEAR_RANGES)
        self._tear_at_next_bar(guest, BARS_TRIED_MAX)
        return True

    def _retry_tear_twice(self) -> None:
        if not self._crowd.closing and not self.tear_twice():
            self._world.clock.after(NEXT_BAR_S, self._retry_tear_twice)

    def _tear_at_next_bar(self, guest: Attendee, tries: int) -> None:
        if not guest.planned_tears or self._crowd.closing or not tries:
            torn = not guest.planned_tears
            guest.planned_tears.clear()
            guest.band.tear_offsets.clear()
            if not torn and not self._crowd.closing:
                # The bars were down or the wristband is blocked. Start over with another guest.
                self._world.clock.after(NEXT_BAR_S, self._retry_tear_twice)
            return
        bars = [bar for bar in self._crowd.bars() if bar not in guest.unfinished_at]
        free = [bar for bar in bars if self._crowd.is_free(bar)]
        if not guest.is_busy and free:
            guest.band.tear_offsets = [self._rng.randint(*guest.planned_tears[0])]
            self._crowd.visit(guest, free, Operation.SALE, 1)
        self._world.clock.after(NEXT_BAR_S, lambda: self._tear_at_next_bar(guest, tries - 1))
