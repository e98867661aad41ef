"""Guests and staff in the shell simulator. They ring up orders, present wristbands and react to the screen."""

import random
from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

import trio

from mesh.core.kinds import Operation
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Balance, Cancel, Green, Red, Screen, Served, TapNotice
from reader.tap.phases import Armed
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.simulators.shell.device import ShellHost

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
    host: ShellHost,
    band: EmulatedWristband,
    order: NewOrder,
    rng: random.Random,
    *,
    tear_at: TearPoint | None = None,
    cut_after_operations: int | None = None,
    abandon_probability: float = ABANDON_PROBABILITY,
) -> VisitResult:
    """Ring up an order and present the wristband until there is a result or the guest leaves.

    `tear_at` interrupts the first attempt. `cut_after_operations` cuts the power at that disk operation, counted from
    when the wristband is first presented.
    """
    async with host.queue:
        if not await host.wait_until_up(PATIENCE_S):
            return VisitResult.LEFT
        await _answer_about_torn_top_up(host)
        await ring_up(host, order)
        for attempt in range(TRIES_MAX):
            if not await host.wait_until_up(PATIENCE_S):
                return VisitResult.LEFT
            if attempt == 0 and cut_after_operations is not None:
                host.machine.cut_power_soon(cut_after_operations)
            screen = await present(host, band, tear_at if attempt == 0 else None)
            result = _react(host, screen, rng.random(), abandon_probability)
            if isinstance(result, VisitResult):
                return result
        host.command(Cancel())
        return VisitResult.LEFT


async def _answer_about_torn_top_up(host: ShellHost) -> None:
    """A till takes no order until staff have said that they kept the money."""
    if host.terminal is not None and host.terminal.machine.unanswered_top_up is not None:
        host.command(Cancel())
        host.command(Served())
        await trio.sleep(REMOVAL_S)


async def ring_up(host: ShellHost, order: NewOrder) -> None:
    """Enter an order and wait for the screen. A wristband presented earlier would only show its balance."""
    checkout = host.checkout
    if checkout is not None:
        since = len(checkout.screens)
        host.command(order)
        await checkout.wait_for_screen(since, VERDICT_TIMEOUT_S)


async def present(host: ShellHost, band: EmulatedWristband, tear_at: TearPoint | None = None) -> Screen | None:
    """Present a wristband and return the resulting screen, or None on timeout or if the device is down."""
    checkout = host.checkout
    if checkout is None:
        return None
    since = len(checkout.screens)
    checkout.present(band, tear_at)
    screen = await checkout.wait_for_verdict(since, VERDICT_TIMEOUT_S)
    checkout.remove_wristband()
    await trio.sleep(REMOVAL_S)
    return screen


def _react(host: ShellHost, screen: Screen | None, draw: float, abandon_probability: float) -> VisitResult | _Step:
    match screen:
        case Green():
            return VisitResult.PAID
        case Red():
            return VisitResult.DECLINED
        case Balance():
            # The order was lost in a power cut before it became durable.
            return VisitResult.LEFT
        case Amber(notice=TapNotice.ASK_SERVED):
            host.command(Served())
        case Amber(notice=TapNotice.CANNOT_FOLLOW | TapNotice.ANOTHER_WRISTBAND):
            host.command(Cancel())
            return VisitResult.LEFT
        case Amber(notice=TapNotice.HOLD_AGAIN | TapNotice.UNFINISHED_AT_START):
            if draw < abandon_probability:
                return VisitResult.LEFT
            if draw < 2 * abandon_probability:
                host.command(Cancel())
                return VisitResult.LEFT
        case _:
            pass
    return _Step.AGAIN


async def resolve_open_taps(host: ShellHost, bands: Sequence[EmulatedWristband]) -> None:
    """Present every wristband again after closing, until the bar has no unresolved taps."""
    async with host.queue:
        # Two passes are needed because one wristband's open order can hide the prompt for another.
        for band in [*bands, *bands]:
            await _resolve_wristband(host, band)
        # Cancel any remaining order, and confirm an approval that a power cut hid.
        host.command(Cancel())
        host.command(Served())
        await trio.sleep(REMOVAL_S)


async def _resolve_wristband(host: ShellHost, band: EmulatedWristband) -> None:
    """Present a wristband until the bar has no more prompts about it."""
    for _ in range(TRIES_MAX):
        is_up = await host.wait_until_up(PATIENCE_S)
        assert is_up and host.terminal is not None, "a device must restart within a minute"
        if isinstance(host.terminal.machine.phase, Armed):
            host.command(Cancel())
            await trio.sleep(REMOVAL_S)
        screen = await present(host, band)
        if isinstance(screen, Amber) and screen.notice is TapNotice.ASK_SERVED:
            host.command(Served())
            await trio.sleep(REMOVAL_S)
        elif not isinstance(screen, Green):
            break


def sale(amount_minor: int) -> NewOrder:
    return NewOrder(Operation.SALE, amount_minor)


def top_up(amount_minor: int) -> NewOrder:
    return NewOrder(Operation.TOP_UP, amount_minor)
