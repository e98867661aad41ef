"""The current screen state. A tap updates it without waiting for any viewer.

All screens show the checkout, and are told whether its order is theirs. The reply to a register command, such as a
report, appears only on the screen that asked for it.
"""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from typing import Final

import trio

from mesh.messages import join
from mesh.payments.formats.currency import Currency
from mesh.replication.backlog import Backlog
from mesh.values import replace
from reader.display import panels
from reader.display.panel_parts import CheckoutStatus, Choice, Light, NightStatus, Panel, ScreenState, Sound
from reader.orders.order_id import id_in_nonce
from reader.payments.abilities import ALL_ABILITIES, Abilities
from reader.register.reply import RegisterReply
from reader.screen.origin import CONSOLE
from reader.screen.outcomes import Outcome, PaymentTracker, leaves_top_up, open_order_id
from reader.tap.events import Amber, Balance, Green, Screen, TapNotice
from reader.tap.machine import TapState
from reader.tap.payment_flow import cash_due_minor

REFRESH_S: Final = 1.0
"""The steady panel can change without an event, for example when the venue configuration arrives."""
PAINT_S_MAX: Final = 0.05
"""Longest wait for a paint report, so that a slow or hidden browser delays nothing."""
FOLLOW_UP_S: Final = 30.0
_TOO_LATE: Final = frozenset({TapNotice.NOTHING_TO_CANCEL, TapNotice.NOTHING_TO_ANSWER})
_ON_LAST_SALE: Final = frozenset({Choice.VOID, Choice.RECEIPT})
"""Commands for the register's last sale, which only the screen that made it offers."""
_US: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class _TransientPanel:
    panel: Panel
    until_us: int
    is_result: bool


class LiveScreen:
    """A `Display` for pages and terminals. Viewers pull the latest state, so a slow one just skips states."""

    def __init__(  # noqa: PLR0913 - one for each thing that a screen shows
        self,
        machine: Callable[[], TapState],
        currency: Callable[[], Currency],
        abilities: Callable[[], Abilities],
        now_us: Callable[[], int],
        painted: Callable[[bytes, int], None] | None = None,
        obstacle: Callable[[], str | None] = lambda: None,
        *,
        backlog: Callable[[], Backlog | None] = lambda: None,
        night: Callable[[], NightStatus] = NightStatus,
        first_number: int = 0,
    ) -> None:
        """`abilities` returns what prompts may offer, and `obstacle` a reason to take no orders.

        `painted(tap_id, at_us)` is called once for each tap result that a page has painted. `first_number` must be
        far from that of an earlier process, or an open page would take a new state for one that it has seen.
        """
        self._machine, self._currency, self._abilities, self._obstacle = machine, currency, abilities, obstacle
        self._now_us, self._painted = now_us, painted
        self._backlog, self._night = backlog, night
        self.follow_up: Callable[[Green], Panel | None] = lambda result: None
        """May return a panel for the guest who made a tap. It is called only once the result has expired."""
        self._following: Callable[[], Panel | None] | None = None
        self.number = first_number
        """The sequence number of the state that all screens share."""
        self.payments = PaymentTracker()
        self.previewers: dict[Callable[[ScreenState], None], str] = {}
        """The viewers that lay out a result in advance, and the names of their screens."""
        self._latest_number = first_number
        self._replies: dict[str, tuple[int, _TransientPanel]] = {}
        """By screen, the number and panel of a reply that is newer than the shared state."""
        self._is_about_order = False
        self._paid_order = b""
        self._since_us = 0
        self._transient: _TransientPanel | None = None
        self._balance: Balance | None = None
        self._sound: Sound | None = None
        self._unpainted_tap_id = b""
        self._paint_reported = trio.Event()
        self._paint_reporters = 0
        self._last = ""
        self._changed = trio.Event()

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, Amber) and screen.notice in _TOO_LATE and self._is_showing_result():
            return  # A late "nothing to cancel" must not hide that the order was paid.
        if isinstance(screen, Amber) and screen.notice is TapNotice.STILL_ARMED:
            return  # The steady panel shows the armed order once the current result expires.
        if isinstance(screen, Amber) and screen.notice is TapNotice.CREDIT_POSTED:
            self.payments.restore([id_in_nonce(screen.tap_id if screen.order is None else screen.order.nonce)])
            self.refresh()
            return  # Its guest has left, and the panel may be another's.
        abilities = ALL_ABILITIES if isinstance(screen, Green) else self._abilities()  # A green light offers nothing.
        transient = panels.transient_panel(screen, self._currency(), abilities)
        self._update(transient, panels.sound_for(screen), panels.decided_tap_id(screen))
        self._balance = screen if isinstance(screen, Balance) else None
        self._following = cache(partial(self.follow_up, screen)) if isinstance(screen, Green) else None
        self._is_about_order = not isinstance(screen, Balance)
        self._paid_order = self.payments.observe(screen, self._machine())

    def preview(self, expected: Green) -> None:
        """Tell viewers what a tap in progress would show. This changes no state: the tap may still fail."""
        currency = self._currency()
        transient = panels.transient_panel(expected, currency)
        assert transient is not None
        panel, seconds = transient
        for send, screen in self.previewers.items():
            is_own = self.payments.operates(screen)
            is_top_up = is_own and leaves_top_up(expected.intent)
            checkout = CheckoutStatus(is_own, b"", b"", None, 0 if is_own else None, is_top_up)
            send(ScreenState(self.number, panel, None, "", currency, seconds, None, checkout, NightStatus()))

    @property
    def machine(self) -> TapState:
        return self._machine()

    def outcome(self, order_id: bytes) -> Outcome:
        return self.payments.outcome(order_id, self._machine())

    def show_foreign_tag(self, reason: str) -> None:
        if not self._is_showing_result():
            self._update(panels.refused_chip_panel(reason), Sound.DECLINED, b"")

    def show_rejection(self, reason: str, screen: str = CONSOLE, pin_prompt: tuple[str, str] | None = None) -> None:
        panel, seconds = panels.rejection_panel(reason)
        self._reply(panel if screen == CONSOLE else replace(panel, pin_prompt=pin_prompt), seconds, screen)

    def show_reply(self, reply: RegisterReply, screen: str = CONSOLE) -> None:
        self._reply(reply.panel, reply.seconds, screen)

    def _reply(self, panel: Panel, seconds: float, screen: str) -> None:
        if screen == CONSOLE:
            self._update((panel, seconds), None, b"")
            return
        self._latest_number += 1
        until_us = self._now_us() + round(seconds * _US)
        self._replies[screen] = self._latest_number, _TransientPanel(panel, until_us, is_result=False)
        self.refresh()

    def number_at(self, screen: str) -> int:
        """Return the sequence number of the state that this screen should be displaying."""
        return self._replies[screen][0] if screen in self._replies else self.number

    def set_statement_times(self, balance: Balance, times: Sequence[str]) -> None:
        """Fill in the time column, if this balance is still displayed."""
        if self._balance is balance and self._transient is not None:
            table = tuple((time, *row[1:]) for time, row in zip(times, self._transient.panel.table, strict=True))
            self._transient = replace(self._transient, panel=replace(self._transient.panel, table=table))
            self.refresh()

    def _is_showing_result(self) -> bool:
        return self._transient is not None and self._transient.is_result and self._now_us() < self._transient.until_us

    def _update(self, transient: tuple[Panel, float] | None, sound: Sound | None, tap_id: bytes) -> None:
        self.number = self._latest_number = self._latest_number + 1
        self._replies.clear()
        self._is_about_order, self._paid_order, self._following = False, b"", None
        self._since_us = self._now_us()
        self._transient, self._balance, self._sound, self._unpainted_tap_id = None, None, sound, tap_id
        self._paint_reported = trio.Event()
        if transient is not None:
            panel, seconds = transient
            self._transient = _TransientPanel(panel, self._since_us + round(seconds * _US), bool(tap_id))
            if tap_id:
                self._last = join(" ", (panel.title, panel.amount))
        self.refresh()

    def refresh(self) -> None:
        """Make the viewers look at the current state again."""
        self._changed.set()
        self._changed = trio.Event()

    def current(self, screen: str = CONSOLE) -> ScreenState:
        currency, backlog, machine = self._currency(), self._backlog(), self._machine()
        steady = panels.steady_panel(machine, currency, self._abilities(), self._obstacle(), backlog)
        last = self._last
        if not self.payments.made_last_sale(screen):
            last = ""
            steady = replace(steady, choices=tuple(choice for choice in steady.choices if choice not in _ON_LAST_SALE))
        if not self.payments.has_receipt:  # It would open that of an earlier guest.
            steady = replace(steady, choices=tuple(choice for choice in steady.choices if choice != Choice.RECEIPT))
        number, transient = self._replies.get(screen, (self.number, self._transient))
        may_face_guest = self.payments.operates(screen) or not self.payments.has_sold(screen)
        if transient is not None and transient is self._transient and may_face_guest:
            transient = self._followed(transient)
        remaining_us = 0 if transient is None else transient.until_us - self._now_us()
        checkout = self._checkout_status(screen, machine, shows_transient=remaining_us > 0)
        sound = self._sound if number == self.number else None
        if transient is None or remaining_us <= 0:
            return ScreenState(number, steady, sound, last, currency, None, backlog, checkout, self._night())
        panel = replace(
            transient.panel, choices=steady.choices, cash_minor=steady.cash_minor, abandon_label=steady.abandon_label
        )
        if steady.amount and not panel.amount and not panel.attendee:
            # A message for staff must not hide what the guest has to pay.
            title = steady.title if panel.light is Light.PLAIN else panel.title
            panel = replace(
                panel, title=title, amount=steady.amount, attendee=steady.attendee, breakdown=steady.breakdown
            )
        last = "" if transient.is_result else last
        return ScreenState(number, panel, sound, last, currency, remaining_us / _US, backlog, checkout, self._night())

    def _followed(self, result: _TransientPanel) -> _TransientPanel:
        until_us = result.until_us + round(FOLLOW_UP_S * _US)
        if self._following and result.until_us <= self._now_us() < until_us and (panel := self._following()):
            return _TransientPanel(panel, until_us, is_result=False)
        return result

    def _checkout_status(self, screen: str, machine: TapState, *, shows_transient: bool) -> CheckoutStatus:
        open_order = open_order_id(machine)
        shows_result = shows_transient and self._is_about_order and screen not in self._replies
        is_own = self.payments.operates(screen) or not (open_order or shows_result)
        change_minor = self.payments.change_minor(screen)
        due_minor, is_top_up = cash_due_minor(machine), self.payments.has_just_topped_up(screen)
        return CheckoutStatus(is_own, open_order, self._paid_order, due_minor, change_minor, is_top_up)

    async def follow(
        self, screen: str = CONSOLE, *, reports_paint: bool = False, shows_progress: bool = False
    ) -> AsyncGenerator[ScreenState]:
        """Yield the current state whenever it differs from the one that this viewer last received.

        A change of the backlog alone counts only with `shows_progress`, because a page redraws its buttons each time.
        """
        last_sent: tuple[int, Panel, CheckoutStatus, NightStatus, Backlog | None] | None = None
        self._paint_reporters += reports_paint
        try:
            while True:
                changed, state = self._changed, self.current(screen)
                shown = (
                    state.number,
                    state.panel,
                    state.checkout,
                    state.night,
                    state.backlog if shows_progress else None,
                )
                if last_sent != shown:
                    last_sent = shown
                    yield state
                    continue
                with trio.move_on_after(min(REFRESH_S, state.seconds or REFRESH_S)):
                    await changed.wait()
        finally:
            self._paint_reporters -= reports_paint

    async def wait_painted(self) -> None:
        """Wait briefly for a page to paint the latest tap result. Return at once if there is no result or no page."""
        if self._unpainted_tap_id and self._paint_reporters:
            with trio.move_on_after(PAINT_S_MAX):
                await self._paint_reported.wait()

    def on_painted(self, number: int, ago_us: int) -> None:
        """Handle a page's paint report. Only the first report for a state is used."""
        if number == self.number and self._unpainted_tap_id and self._painted is not None:
            tap_id, self._unpainted_tap_id = self._unpainted_tap_id, b""
            self._paint_reported.set()
            self._painted(tap_id, max(self._since_us, self._now_us() - ago_us))
