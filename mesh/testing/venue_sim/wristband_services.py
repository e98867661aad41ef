"""Wristband operations other than sales and top-ups: issue, void, refund, cup return, payout and reissue.

As in production, a till computes a lost wristband's balance from its local logs. A finder may then try to spend it too.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from mesh.core.kinds import Operation
from mesh.payments.entries.sale import LineKind, OrderLine
from mesh.payments.views.wristbands.statement import (
    AccountStatement,
    account_statement,
    identify_signer,
    missing_writes,
    records_read,
)
from mesh.testing.scenario import PEOPLE_MAX, PeopleConfig
from mesh.testing.venue_sim.attendee import Attendee, CheckoutVisit
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from reader.card import BLANK_SLOT

FOUND_PROBABILITY: Final = 0.5
"""Probability that somebody finds a lost wristband and tries to buy with it."""
CUP_DEPOSIT_MINOR: Final = 100
CUPS_RETURNED: Final = (1, 4)


class CrowdActions(Protocol):
    """The part of `Crowd` that performs the chosen operations."""

    def is_free(self, device: SimDevice) -> bool: ...
    def add_thief(self, name: str, band: SimWristband, balance_minor: int) -> None: ...
    def visit(
        self,
        attendee: Attendee,
        devices: Sequence[SimDevice],
        operation: Operation,
        amount_minor: int,
        lost_record: bytes = b"",
    ) -> None: ...


class WristbandServices:
    """Chooses the operations for the crowd to perform. Draws no random numbers if the scenario disables them."""

    def __init__(
        self, crowd: CrowdActions, config: PeopleConfig, rng: random.Random, on_lost: Callable[[SimWristband], None]
    ) -> None:
        self._crowd, self._config, self._rng, self._on_lost = crowd, config, rng, on_lost
        self._replaced = 0

    def should_void(self, visit: CheckoutVisit) -> bool:
        """Decide whether staff immediately voids the sale just paid."""
        return (
            self._config.takes_back > 0
            and visit.operation is Operation.SALE
            and not visit.attendee.is_thief
            and self._rng.random() < self._config.takes_back
        )

    def maybe_return_cups(self, attendee: Attendee, bars: Sequence[SimDevice]) -> bool:
        """Possibly make the attendee return cups instead of buying. Return True if so."""
        if not self._config.returns_cups or not attendee.balance_minor:
            return False
        if self._rng.random() >= self._config.returns_cups:
            return False
        deposit_minor = self._rng.randint(*CUPS_RETURNED) * CUP_DEPOSIT_MINOR
        self._crowd.visit(attendee, bars, Operation.DEPOSIT_RETURN, deposit_minor)
        return True

    def maybe_visit_till(self, attendee: Attendee, tills: Sequence[SimDevice]) -> bool:
        """Possibly send the attendee to a till instead of a bar. Return True if so."""
        if not self._config.at_the_till or attendee.is_thief or self._rng.random() >= self._config.at_the_till:
            return False
        if attendee.band.content == (BLANK_SLOT, BLANK_SLOT):
            self._crowd.visit(attendee, tills, Operation.ISSUE, 0)
            return True
        match self._rng.choice((Operation.REFUND, Operation.PAYOUT, Operation.REISSUE)):
            case Operation.REFUND:
                self._crowd.visit(attendee, tills, Operation.REFUND, self._rng.randint(*self._config.price_cents))
            case Operation.PAYOUT:
                self._crowd.visit(attendee, tills, Operation.PAYOUT, 0)
            case _:
                return self._config.loses_wristbands and self.lose_and_reissue(attendee, tills)
        return True

    def lose_and_reissue(self, attendee: Attendee, tills: Sequence[SimDevice]) -> bool:
        """Start replacing the attendee's wristband. Return False if that is not possible now."""
        free = [till for till in tills if self._crowd.is_free(till)]
        if not free or attendee.unfinished_at or attendee.planned_tears:
            return False
        till = self._rng.choice(free)
        assert till.process is not None
        statement = _load_statement(till.process, wristband_id_of(attendee.band))
        if statement.unclear or statement.balance_minor <= 0:
            return False
        self._on_lost(attendee.band)
        if self._rng.random() < FOUND_PROBABILITY:
            self._crowd.add_thief(f"finder of {attendee.name}", attendee.band, attendee.balance_minor)
        self._replaced += 1
        serial = (PEOPLE_MAX + self._replaced).to_bytes(7, "big")
        attendee.band, attendee.balance_minor = SimWristband(f"band {self._replaced} of the till", serial), 0
        self._crowd.visit(attendee, [till], Operation.REISSUE, statement.balance_minor, statement.newest)
        return True


def cup_return_line(cups: int) -> OrderLine:
    return OrderLine(LineKind.CUP_BACK, 0, -cups, CUP_DEPOSIT_MINOR, 0, 0, None, -cups * CUP_DEPOSIT_MINOR, None)


def _load_statement(process: SimProcess, band_id: bytes) -> AccountStatement:
    """Compute an account statement, like `reader.register.reissue` but synchronously."""
    read = [
        record
        for tap in missing_writes(process.cards, band_id)
        for record in records_read(process.store_of(tap.log_id).read_at(tap.log_id, tap.seq), tap)
    ]
    return account_statement(
        process.cards, band_id, [identify_signer(sealed, process.views.devices) for sealed in read]
    )
