"""People at the counters of a simulated venue: staff that rings up and answers, guests that pull away and come back.

Nobody here decides about money. A visit is what both can see: an order, a wristband held for a while, and a screen that
says what to do next.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

import trio

from mesh.core.kinds import Operation
from mesh.testing.shell.checkout import EmulatedWristband, TearPoint
from mesh.testing.shell.device import ShellDevice
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Balance, Cancel, Green, Red, Screen, Served, TapNotice
from reader.tap.phases import Armed

VERDICT_TIMEOUT_S: Final = 4.0
REMOVAL_S: Final = 0.8
"""Long enough for two polls, so that the terminal notices that a wristband is gone."""
PATIENCE_S: Final = 60.0
"""How long somebody waits for a bar that has no power."""
TRIES_MAX: Final = 6
ABANDON_PROBABILITY: Final = 0.15
"""Share of unfinished taps from which the guest walks away, and of those that staff cancels."""


class VisitResult(Enum):
    """How a visit ended, as the guest saw it."""

    PAID = auto()
    DECLINED = auto()
    LEFT = auto()
    """Without an answer, or with an unfinished tap."""


class _Step(Enum):
    AGAIN = auto()


async def visit(
    board: ShellDevice,
    band: EmulatedWristband,
    order: NewOrder,
    chance: random.Random,
    *,
    pull: TearPoint | None = None,
    cut_after_operations: int | None = None,
    gives_up: float = ABANDON_PROBABILITY,
) -> VisitResult:
    """One order at one bar; `gives_up` is how likely a guest walks away from an unfinished tap, and staff cancels it.

    `cut_after_operations` takes the bar's power in mid-tap: at the so manieth operation of its disk after the wristband
    was put down.
    """
    async with board.queue:
        if not await board.wait_until_up(PATIENCE_S):
            return VisitResult.LEFT
        await _ring_up(board, order)
        for attempt in range(TRIES_MAX):
            if not await board.wait_until_up(PATIENCE_S):
                return VisitResult.LEFT
            if attempt == 0 and cut_after_operations is not None:
                board.machine.cut_power_soon(cut_after_operations)
            screen = await present(board, band, pull if attempt == 0 else None)
            found = _react(board, screen, chance.random(), gives_up)
            if isinstance(found, VisitResult):
                return found
        board.command(Cancel())
        return VisitResult.LEFT


async def _ring_up(board: ShellDevice, order: NewOrder) -> None:
    """Ring an order up and wait until the screen answers: a wristband that comes first is only looked at."""
    counter = board.checkout
    if counter is not None:
        since = len(counter.screens)
        board.command(order)
        await counter.wait_for_screen(since, VERDICT_TIMEOUT_S)


async def present(board: ShellDevice, band: EmulatedWristband, pull: TearPoint | None = None) -> Screen | None:
    """Hold a wristband until the screen says something; None if it says nothing, or has no power."""
    counter = board.checkout
    if counter is None:
        return None
    since = len(counter.screens)
    counter.present(band, pull)
    screen = await counter.wait_for_verdict(since, VERDICT_TIMEOUT_S)
    counter.remove_wristband()
    await trio.sleep(REMOVAL_S)
    return screen


def _react(board: ShellDevice, screen: Screen | None, mood: float, gives_up: float) -> VisitResult | _Step:
    match screen:
        case Green():
            return VisitResult.PAID
        case Red():
            return VisitResult.DECLINED
        case Balance():
            # No order is left: it was lost with the power, before anything was durable.
            return VisitResult.LEFT
        case Amber(notice=TapNotice.ASK_SERVED):
            board.command(Served())
        case Amber(notice=TapNotice.CANNOT_FOLLOW | TapNotice.ANOTHER_WRISTBAND):
            board.command(Cancel())
            return VisitResult.LEFT
        case Amber(notice=TapNotice.HOLD_AGAIN | TapNotice.UNFINISHED_AT_START):
            if mood < gives_up:
                return VisitResult.LEFT
            if mood < 2 * gives_up:
                board.command(Cancel())
                return VisitResult.LEFT
        case _:
            pass
    return _Step.AGAIN


async def resolve_open_taps(board: ShellDevice, bands: Sequence[EmulatedWristband]) -> None:
    """After closing time: every wristband comes back to this bar, until the bar has no question left open."""
    async with board.queue:
        # Twice: an order that one wristband answers may stand before the question that another one does.
        for band in [*bands, *bands]:
            await _resolve_wristband(board, band)
        # What no wristband answered: an order that is given up, and the light that a power cut swallowed.
        board.command(Cancel())
        board.command(Served())
        await trio.sleep(REMOVAL_S)


async def _resolve_wristband(board: ShellDevice, band: EmulatedWristband) -> None:
    """Hold a wristband until the bar has nothing to ask about it."""
    for _ in range(TRIES_MAX):
        is_up = await board.wait_until_up(PATIENCE_S)
        assert is_up and board.terminal is not None, "a board is up within a minute"
        if isinstance(board.terminal.machine.phase, Armed):
            board.command(Cancel())
            await trio.sleep(REMOVAL_S)
        screen = await present(board, band)
        if isinstance(screen, Amber) and screen.notice is TapNotice.ASK_SERVED:
            board.command(Served())
            await trio.sleep(REMOVAL_S)
        elif not isinstance(screen, Green):
            break


def sale(amount_minor: int) -> NewOrder:
    return NewOrder(Operation.SALE, amount_minor)


def top_up(amount_minor: int) -> NewOrder:
    return NewOrder(Operation.TOP_UP, amount_minor)
