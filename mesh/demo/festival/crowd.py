"""Other guests, who top up and buy at the same registers whenever the visitor is not using them."""

from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Final, NoReturn

import trio

from mesh.demo.event import EventProfile
from mesh.demo.festival.counters import Counter, Wristband
from mesh.demo.festival.site import TILL
from mesh.demo.festival.tray import blank_wristband

ORDERS_MAX: Final = 1000
"""A forgotten crowd goes home after this many orders, which takes about half an hour."""
_PAUSE_S: Final = (1.0, 4.0)
_GUESTS_MAX: Final = 12
_TAPS_MAX: Final = 5
"""A guest taps again while the register asks for it, as after a torn write."""
_ITEMS: Final = (1, 1, 1, 2, 2, 3)
_TOP_UPS: Final = (30, 40, 50, 50, 80)
_CASH_SHARE: Final = 0.2
_SPENT_BELOW_EUROS: Final = 15
"""Guests with a lower balance go home, and leave it to be claimed."""


@dataclass(slots=True)
class Crowd:
    site: Path
    random: Random
    profile: EventProfile
    orders_left: int = 0
    is_paused: bool = False
    _guests: list[Wristband] = field(default_factory=list)
    """Those who have a balance, and are not at a register."""
    _unfinished: dict[str, Wristband] = field(default_factory=dict)
    """By register, the guest whose tap a power cut has interrupted."""

    @property
    def is_present(self) -> bool:
        return self.orders_left > 0

    def switch(self, is_present: bool) -> None:
        self.orders_left = ORDERS_MAX if is_present else 0

    async def queue_at(self, counter: Counter) -> NoReturn:
        while True:
            await trio.sleep(self.random.uniform(*_PAUSE_S))
            async with counter.turn:
                if self.is_present and not (self.is_paused or counter.is_attended) and await counter.is_idle():
                    await (self._top_up if counter.name == TILL else self._buy)(counter)

    async def resume_at(self, counter: Counter) -> None:
        """Let the guest who was paying when the power failed tap again, as the restarted register asks."""
        async with counter.turn:
            if (guest := self._unfinished.pop(counter.name, None)) is not None:
                await self._pay(counter, guest)

    async def _top_up(self, counter: Counter) -> None:
        if len(self._guests) >= _GUESTS_MAX:
            return
        if await counter.order(f"topup {self.profile.worth(self.random.choice(_TOP_UPS))}"):
            await self._pay(counter, blank_wristband("Guest", self.site, self.random))

    async def _buy(self, counter: Counter) -> None:
        if not (menu := await counter.read_menu()):
            return
        popularity = [1 / rank for rank in range(1, len(menu) + 1)]
        items = self.random.choices(menu, popularity, k=self.random.choice(_ITEMS))
        if not await counter.order("order " + ", ".join(f"#{number}" for number in items)):
            return
        self.orders_left -= 1
        if self._guests and self.random.random() >= _CASH_SHARE:
            await self._pay(counter, self._guests.pop(self.random.randrange(len(self._guests))))
        elif (response := await counter.type("cash")) is not None and response.event != "paid":
            await counter.type("cancel")  # The visitor has closed the drawer.

    async def _pay(self, counter: Counter, guest: Wristband) -> None:
        for _ in range(_TAPS_MAX):
            await counter.tap(guest)
            if guest.verdict is None or guest.verdict.event != "amber" or not counter.asks_for_tap:
                break
        if guest.verdict is None:
            self._unfinished[counter.name] = guest
        elif guest.verdict.event == "red":
            await counter.type("cancel")
        elif guest.verdict.fields.get("already"):
            await counter.type("served")
        elif (guest.balance_minor or 0) >= self.profile.worth_minor(_SPENT_BELOW_EUROS):
            self._guests.append(guest)
