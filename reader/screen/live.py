"""What the screens of a reader show at this moment, for as many as look. A tap only notes it here, and goes on."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

import trio

from mesh.core.currency import Currency
from reader.display.panel_parts import Choice, Panel, ScreenState, Sound
from reader.display.panels import (
    decided_tap_id,
    rejection_panel,
    sound_for,
    steady_panel,
    transient_panel,
    without_wristbands,
)
from reader.register.commands import RegisterReply
from reader.tap.events import Amber, Balance, Screen, TapNotice
from reader.tap.machine import TapState

REFRESH_S: Final = 1.0
"""Where the terminal stands also changes without a tap: the venue document arrives, a role is revoked."""
PAINT_S_MAX: Final = 0.05
"""A browser that takes longer, or is in the background, holds up nothing."""
_TOO_LATE: Final = frozenset({TapNotice.NOTHING_TO_CANCEL, TapNotice.NOTHING_TO_ANSWER})
_US: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class _TransientPanel:
    panel: Panel
    until_us: int
    is_result: bool


class LiveScreen:
    """Implements `Display` for every page and terminal at once.

    Whoever looks gets the newest state when it is ready for one, so that a slow viewer misses what is over, holds
    nothing up and fills no queue.
    """

    def __init__(
        self,
        machine: Callable[[], TapState],
        currency: Callable[[], Currency],
        sells: Callable[[], tuple[Choice, ...]],
        now_us: Callable[[], int],
        painted: Callable[[bytes, int], None] | None = None,
        obstacle: Callable[[], str | None] = lambda: None,
        *,
        takes_wristbands: bool = True,
    ) -> None:
        """`painted(tap_id, at_us)` is called once for each tap whose end could be seen, with the time by `now_us`.

        `obstacle` says why no order can be taken at the moment, or None.
        """
        self._machine, self._currency, self._sells, self._obstacle = machine, currency, sells, obstacle
        self._now_us, self._painted = now_us, painted
        self._takes_wristbands = takes_wristbands
        self.number = 0
        self._since_us = 0
        self._transient: _TransientPanel | None = None
        self._balance: Balance | None = None
        self._sound: Sound | None = None
        self._unpainted_tap_id = b""
        self._seen = trio.Event()
        self._paint_reporters = 0
        self._last = ""
        self._changed = trio.Event()

    # -- Display ---------------------------------------------------------------------------------------------------

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, Amber) and screen.notice in _TOO_LATE and self._is_showing_result():
            return  # Staff must see that it was paid, not that there is nothing to cancel any more.
        if isinstance(screen, Amber) and screen.notice is TapNotice.STILL_ARMED:
            return  # What has just ended is to be seen first, and then where the terminal stands.
        self._update(transient_panel(screen, self._currency()), sound_for(screen), decided_tap_id(screen))
        self._balance = screen if isinstance(screen, Balance) else None

    def show_foreign_tag(self, reason: str) -> None:
        if not self._is_showing_result():
            self.show_rejection(f"{reason}. Nothing was charged.")

    def show_rejection(self, reason: str) -> None:
        """What staff asked for cannot be meant."""
        self._update(rejection_panel(reason), None, b"")

    def show_reply(self, told: RegisterReply) -> None:
        """What the register did besides taps."""
        self._update((told.panel, told.seconds), None, b"")

    def set_statement_times(self, balance: Balance, times: Sequence[str]) -> None:
        """When each line of this balance was; for nobody if something else is shown by now."""
        if self._balance is balance and self._transient is not None:
            table = tuple((time, *row[1:]) for time, row in zip(times, self._transient.panel.table, strict=True))
            self._transient = replace(self._transient, panel=replace(self._transient.panel, table=table))
            self._wake()

    def _is_showing_result(self) -> bool:
        return self._transient is not None and self._transient.is_result and self._now_us() < self._transient.until_us

    def _update(self, shown: tuple[Panel, float] | None, heard: Sound | None, decides: bytes) -> None:
        self.number += 1
        self._since_us = self._now_us()
        self._transient, self._balance, self._sound, self._unpainted_tap_id = None, None, heard, decides
        self._seen = trio.Event()
        if shown is not None:
            panel, seconds = shown
            self._transient = _TransientPanel(panel, self._since_us + round(seconds * _US), bool(decides))
            if decides:
                self._last = f"{panel.title} {panel.amount}".rstrip()
        self._wake()

    def _wake(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    # -- Those who look --------------------------------------------------------------------------------------------

    def current(self) -> ScreenState:
        """What is to be seen now."""
        currency = self._currency()
        stands = steady_panel(self._machine(), currency, self._sells(), self._obstacle())
        if not self._takes_wristbands:
            stands = without_wristbands(stands)
        passing_by = self._transient
        left_us = 0 if passing_by is None else passing_by.until_us - self._now_us()
        if passing_by is None or left_us <= 0:
            return ScreenState(self.number, stands, self._sound, self._last, currency, None)
        panel = replace(passing_by.panel, choices=stands.choices)
        if stands.amount and not panel.amount and not panel.attendee:
            panel = replace(panel, attendee=f"{stands.title}: {stands.amount}")  # A remark hides no order that waits.
        last = "" if passing_by.is_result else self._last
        return ScreenState(self.number, panel, self._sound, last, currency, left_us / _US)

    async def follow(self, *, tells_when_painted: bool = False) -> AsyncGenerator[ScreenState, None]:
        """Each state that is new to this viewer, as soon as it asks for one."""
        told: tuple[int, Panel] | None = None
        self._paint_reporters += tells_when_painted
        try:
            while True:
                changed, shown = self._changed, self.current()
                if told != (shown.number, shown.panel):
                    told = shown.number, shown.panel
                    yield shown
                    continue
                with trio.move_on_after(min(REFRESH_S, shown.seconds or REFRESH_S)):
                    await changed.wait()
        finally:
            self._paint_reporters -= tells_when_painted

    async def wait_painted(self) -> None:
        """Until a page shows the tap's end that was shown last; at once where there is none, or no page."""
        if self._unpainted_tap_id and self._paint_reporters:
            with trio.move_on_after(PAINT_S_MAX):
                await self._seen.wait()

    def on_painted(self, number: int, ago_us: int) -> None:
        """A page says since when this state can be seen. Of several pages the first counts."""
        if number == self.number and self._unpainted_tap_id and self._painted is not None:
            tap_id, self._unpainted_tap_id = self._unpainted_tap_id, b""
            self._seen.set()
            self._painted(tap_id, max(self._since_us, self._now_us() - ago_us))
