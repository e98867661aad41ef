"""Scenarios at a counter: each is a test of its own, and walks edges of the machine's table."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from reader.wristbands.authorisation import DeclineReason
from tests.counter import Chip, Counter, World, greens, reds

SCENARIOS: Final[list[Callable[[World, Counter], None]]] = []


def scenario(function: Callable[[World, Counter], None]) -> Callable[[World, Counter], None]:
    SCENARIOS.append(function)
    return function


def balance(bar: Counter, chip: Chip) -> int:
    return bar.view.account(chip.card).balance_minor


def declined(bar: Counter, chip: Chip, amount: int) -> DeclineReason:
    """The reason for which a sale is declined; the card must be untouched, and nothing stored or signed."""
    before, entries = list(chip.slots), len(bar.log.entries)
    bar.sale(amount)
    screens = bar.hold(chip)
    [red] = reds(screens)
    assert not greens(screens) and chip.slots == before and len(bar.log.entries) == entries and not bar.stored
    assert red.refusal.staff and red.refusal.attendee
    return red.refusal.reason
