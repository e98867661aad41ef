"""The age of the oldest unsent sale under restarts and wrong clocks."""

from dataclasses import dataclass, field

import pytest

from mesh.errors import PeerError
from mesh.limits import UNSENT_GROUPS_MAX
from reader.register.unsent_age import GROUP_MS, ClockReading, UnsentSales, decode_unsent_sales

HOUR = 3_600_000
STARTS_MS = 60_000
"""The boot time before the program runs."""
NOON = 1_783_159_200_000


@dataclass
class Machine:
    """A register with its clocks. `error_ms` is the error of its wall clock."""

    true_ms: int = NOON
    error_ms: int = 0
    started_ms: int = NOON - HOUR
    starts: int = 1
    receipt: int = 7
    unsent: UnsentSales = field(init=False)

    def __post_init__(self) -> None:
        self.unsent = UnsentSales(self.reading, self.receipt)

    @property
    def reading(self) -> ClockReading:
        return ClockReading(f"start {self.starts}", self.true_ms - self.started_ms, self.true_ms + self.error_ms)

    def runs(self, hours: float) -> None:
        self.true_ms += round(hours * HOUR)
        self.unsent.advance(self.reading)

    def sells(self) -> None:
        self.receipt += 1
        self.unsent.advance(self.reading)
        self.unsent.on_sold(self.receipt)

    def sets_clock(self, error_hours: float) -> None:
        self.error_ms = round(error_hours * HOUR)
        self.unsent.advance(self.reading)

    def is_off(self, hours: float, error_hours: float | None = None, heard_ms: int = 0) -> None:
        """Simulate a power cut, optionally with a new clock error afterwards."""
        saved = self.unsent.encode(heard_ms)
        self.true_ms += round(hours * HOUR)
        self.started_ms, self.starts = self.true_ms - STARTS_MS, self.starts + 1
        self._restore(saved, error_hours)

    def program_is_off(self, hours: float, error_hours: float | None = None) -> None:
        saved = self.unsent.encode()
        self.true_ms += round(hours * HOUR)
        self._restore(saved, error_hours)

    def _restore(self, saved: bytes, error_hours: float | None) -> None:
        if error_hours is not None:
            self.error_ms = round(error_hours * HOUR)
        self.unsent = decode_unsent_sales(saved)
        self.unsent.advance(self.reading)

    def sent(self) -> None:
        self.unsent.on_acknowledged(self.receipt)

    def was_wrong(self) -> None:
        assert self.unsent.clock_was_wrong()

    @property
    def age_hours(self) -> float | None:
        return None if self.unsent.age_ms is None else self.unsent.age_ms / HOUR


SELLS = ("sells",)
SENT = ("sent",)
BEHIND = ("sets_clock", -168)
RIGHT = ("sets_clock", 0)

CASES: dict[str, tuple[float | None, tuple[tuple[object, ...], ...]]] = {
    "nothing was sold": (None, (("runs", 30),)),
    "a day without a network": (24, (SELLS, ("runs", 24))),
    "clock was a week behind and is set right": (1, (BEHIND, SELLS, RIGHT, ("runs", 1))),
    "clock was in 1970 and is set right": (1, (("sets_clock", -490_000), SELLS, RIGHT, ("runs", 1))),
    "clock was a day ahead and is set right": (23, (("sets_clock", 24), SELLS, RIGHT, ("runs", 23))),
    "clock is set right while the program is off": (3, (BEHIND, SELLS, ("program_is_off", 3, 0))),
    "program is off and the machine on": (25, (SELLS, ("program_is_off", 25))),
    "machine is off for a night": (23, (SELLS, ("runs", 12), ("is_off", 10), ("runs", 1))),
    "machine is off for two nights": (32, (SELLS, ("runs", 2), ("is_off", 10), ("runs", 10), ("is_off", 10))),
    "machine is off for a day with nothing unsent": (None, (SELLS, SENT, ("is_off", 26), ("runs", 1))),
    "machine sells after a day off": (1, (SELLS, SENT, ("is_off", 26), SELLS, ("runs", 1))),
    "machine is off for a day with a sale unsent": (26, (SELLS, ("is_off", 26))),
    "machine starts in the past": (3, (SELLS, ("runs", 2), ("is_off", 10, -20), ("runs", 1))),
    "machine starts in the past and is set right": (3, (SELLS, ("runs", 2), ("is_off", 10, -20), RIGHT, ("runs", 1))),
    "machine starts a week ahead": (178, (SELLS, ("is_off", 10, 168))),
    "machine starts a week ahead and is set right": (10, (SELLS, ("is_off", 10, 168), RIGHT)),
    "clock a week behind is right after the night": (178, (BEHIND, SELLS, ("is_off", 10, 0))),
    "the same, and others had signed the right time": (10, (BEHIND, SELLS, ("is_off", 10, 0, NOON))),
    "the same, and staff says that it was wrong": (1, (BEHIND, SELLS, ("is_off", 10, 0), ("was_wrong",), ("runs", 1))),
}
"""The expected final age in hours and the steps of each case."""


@pytest.mark.parametrize("name", CASES)
def test_age_of_the_oldest_unsent_sale(name):
    machine, (hours, steps) = Machine(), CASES[name]
    for step, *arguments in steps:
        getattr(machine, str(step))(*arguments)
    assert machine.age_hours == (None if hours is None else pytest.approx(hours, abs=0.05))


def test_acknowledgement_advances_the_oldest_sale():
    machine = Machine()
    for _ in range(3):
        machine.sells()
        machine.runs(2)
    assert machine.age_hours == 6
    assert machine.unsent.on_acknowledged(machine.receipt - 2)
    assert not machine.unsent.on_acknowledged(machine.receipt - 2)
    assert machine.age_hours == 4
    assert machine.unsent.on_acknowledged(machine.receipt) and machine.age_hours is None


def test_groups_are_bounded_and_never_underestimate_age():
    machine = Machine()
    for _ in range(UNSENT_GROUPS_MAX + 10):
        machine.sells()
        machine.sells()
        machine.runs(GROUP_MS / HOUR)
    assert len(machine.unsent.groups) == UNSENT_GROUPS_MAX
    machine.unsent.on_acknowledged(machine.receipt - 1)
    assert machine.unsent.age_ms is not None and machine.unsent.age_ms >= GROUP_MS
    assert decode_unsent_sales(machine.unsent.encode()) == machine.unsent


@pytest.mark.parametrize("data", [b"", b"\x80", b"\x85\x02\x00\x80\x80\x80", b"\xff" * 9])
def test_corrupt_state_is_rejected(data):
    with pytest.raises(PeerError):
        decode_unsent_sales(data)
