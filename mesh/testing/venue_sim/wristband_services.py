"""What people do with a wristband beside buying: have it issued, take a sale back, get money back, cash out, lose it.

Staff does at a till what the till lets it: a lost wristband is replaced by its account, worked out from the till's own
logs as the program does. Whoever finds the lost one tries to buy with it.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from mesh.core.kinds import Operation
from mesh.testing.scenario import PEOPLE_MAX, People
from mesh.testing.venue_sim.bootstrap import CARD_ID_KEY
from mesh.testing.venue_sim.device import Device
from mesh.testing.venue_sim.process import Process
from mesh.testing.venue_sim.wristband import Wristband
from mesh.views.wristbands.statement import Statement, account_statement, missing_writes, records_read, witness_of
from reader.card import BLANK_SLOT, card_id

if TYPE_CHECKING:
    from mesh.testing.venue_sim.people import Attendee, Crowd, Visit

FINDS_IT: Final = 0.5
"""Share of lost wristbands that somebody picks up and tries."""


class Errands:
    """Decides who does what; the crowd carries it out. Where a scenario has none of it, no chance is taken."""

    def __init__(self, crowd: Crowd, plan: People, chance: random.Random, lost: Callable[[Wristband], None]) -> None:
        self._crowd, self._plan, self._random, self._lost = crowd, plan, chance, lost
        self._replaced = 0

    def after_a_sale(self, visit: Visit) -> bool:
        """Whether staff takes back what was just paid; the guest still stands there."""
        return (
            self._plan.takes_back > 0
            and visit.operation is Operation.SALE
            and not visit.attendee.is_thief
            and self._random.random() < self._plan.takes_back
        )

    def instead_of_buying(self, attendee: Attendee, tills: Sequence[Device]) -> bool:
        """Whether somebody goes to a till about money that is there, or was."""
        if not self._plan.at_the_till or attendee.is_thief or self._random.random() >= self._plan.at_the_till:
            return False
        if attendee.band.content == (BLANK_SLOT, BLANK_SLOT):
            self._crowd.visit(attendee, tills, Operation.ISSUE, 0)
            return True
        match self._random.choice((Operation.REFUND, Operation.PAYOUT, Operation.REISSUE)):
            case Operation.REFUND:
                self._crowd.visit(attendee, tills, Operation.REFUND, self._random.randint(*self._plan.price_cents))
            case Operation.PAYOUT:
                self._crowd.visit(attendee, tills, Operation.PAYOUT, 0)
            case _:
                return self._loses_it(attendee, tills)
        return True

    def _loses_it(self, attendee: Attendee, tills: Sequence[Device]) -> bool:
        free = [till for till in tills if self._crowd.is_free(till)]
        if not free or attendee.torn_at or attendee.to_tear_at:
            return False
        till = self._random.choice(free)
        assert till.process is not None
        found = _statement(till.process, card_id(CARD_ID_KEY, attendee.band.serial, b""))
        if found.unclear or found.balance_minor <= 0:
            return False
        self._lost(attendee.band)
        if self._random.random() < FINDS_IT:
            self._crowd.comes_with(f"finder of {attendee.name}", attendee.band, attendee.balance_minor)
        self._replaced += 1
        serial = (PEOPLE_MAX + self._replaced).to_bytes(7, "big")
        attendee.band, attendee.balance_minor = Wristband(f"band {self._replaced} of the till", serial), 0
        self._crowd.visit(attendee, [till], Operation.REISSUE, found.balance_minor, found.newest)
        return True


def _statement(process: Process, card: bytes) -> Statement:
    """As `reader.register.reissue` has it, from a store that does not make anybody wait."""
    read = [
        record
        for tap in missing_writes(process.cards, card)
        for record in records_read(process.store_of(tap.log_id).read_at(tap.log_id, tap.seq), tap)
    ]
    return account_statement(process.cards, card, [witness_of(sealed, process.views.devices) for sealed in read])
