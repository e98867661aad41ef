"""Guests and staff in the shell simulator. They ring up orders, present wristbands and react to the screen."""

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
"""Two polls, so that the reader detects that the wristband was removed."""
PATIENCE_S: Final = 60.0
"""The time for which a guest waits at a bar that is down."""
TRIES_MAX: Final = 6
ABANDON_PROBABILITY: Final = 0.15
"""Probability that a guest walks away from an unfinished tap, and also that staff cancels it."""


class VisitResult(Enum):
    """The result of a visit as the guest saw it."""

    PAID = auto()
    DECLINED = auto()
    LEFT = auto()
    """The guest left without a result, possibly with the tap unfinished."""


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
    """Ring up an order and present the wristband until there is a result or the guest leaves.

    `pull` interrupts the first attempt. `cut_after_operations` cuts the power at that disk operation, counted from when
    the wristband is first presented.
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
    """Enter an order and wait for the screen. A wristband presented earlier would only show its balance."""
    counter = board.checkout
    if counter is not None:
        since = len(counter.screens)
        board.command(order)
        await counter.wait_for_screen(since, VERDICT_TIMEOUT_S)


async def present(board: ShellDevice, band: EmulatedWristband, pull: TearPoint | None = None) -> Screen | None:
    """Present a wristband and return the resulting screen, or None on timeout or if the device is down."""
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
            # The order was lost in a power cut before it became durable.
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
    """Present every wristband again after closing, until the bar has no unresolved taps."""
    async with board.queue:
        # Two passes are needed because one wristband's open order can hide the prompt for another.
        for band in [*bands, *bands]:
            await _resolve_wristband(board, band)
        # Cancel any remaining order, and confirm an approval that a power cut hid.
        board.command(Cancel())
        board.command(Served())
        await trio.sleep(REMOVAL_S)


async def _resolve_wristband(board: ShellDevice, band: EmulatedWristband) -> None:
    """Present a wristband until the bar has no more prompts about it."""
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
