"""`tapmesh demo --watch`: a script that plays the festival's guide again and again."""

import itertools
from dataclasses import dataclass
from typing import Any, Final

import trio

from mesh.demo.event import OFFICE, SOUTH, directory_of, format_money
from mesh.demo.festival.counters import Wristband
from mesh.demo.festival.festival import Festival
from mesh.demo.festival.programs import DASHBOARD
from mesh.demo.festival.site import BEACH_BAR, COURIER, GATEWAY, MAIN_BAR, TILL, ZONES
from mesh.demo.launcher import CANNOT_SAVE
from mesh.demo.processes import DemoFailed, run, run_json, waiting_for
from mesh.demo.stage import Stage
from mesh.shell.system.output import Output

STEP_S: Final = 4.5
"""The time between two actions, in which the pages show the first."""


async def play_script(festival: Festival, address: str, stage: Stage, output: Output) -> None:
    """Play until cancelled. `address` is the festival's page, and `output` receives the events for `--json`."""
    pages, gateway = festival.programs.pages, directory_of(festival.programs.site, GATEWAY)
    output.emit("dashboard", None, address=pages[DASHBOARD], directory=str(gateway))
    output.emit("office", None, address=pages[OFFICE])
    output.emit("festival", None, address=address)
    for number in itertools.count(1):
        stage.act(f"The demo repeats until Ctrl-C. Watch it: {address}")
        stage.narrate(f"Dashboard: {pages[DASHBOARD]}")
        stage.narrate(f"Office: {pages[OFFICE]}")
        await _Round(festival, stage, output, number).play()
        festival.programs.group.discard_output()


@dataclass(frozen=True, slots=True)
class _Round:
    """One telling of the story, with new wristbands."""

    festival: Festival
    stage: Stage
    output: Output
    number: int

    async def play(self) -> None:
        self.festival.tray.clear()
        guest, original = self.festival.tray.add(), self.festival.tray.add()
        await self._partition(guest, original)
        clone = await self._clone(original)
        await self._carry(guest, clone)
        await self._catch(clone)
        await self._settle()

    async def _partition(self, guest: Wristband, original: Wristband) -> None:
        self._begin("partition", "1. The south is cut off, and keeps selling")
        for wristband in (guest, original):
            await self._pay(TILL, "topup 50", wristband)
        await self._pay(MAIN_BAR, "order 2 lager, pretzel", guest)
        self.festival.network.set_connected(SOUTH, False)
        self._narrate("The south loses its network, and soon shows as silent.")
        await self._pay(BEACH_BAR, "order spritz, water", guest)

    async def _clone(self, original: Wristband) -> Wristband:
        self._begin("clone", "2. A wristband is cloned")
        clone = await self.festival.tray.clone(original)
        await self._pay(MAIN_BAR, "order pale ale", original)
        await self._pay(BEACH_BAR, "order mojito", clone)
        self._narrate("Original and clone both paid: neither zone has the other's logs.")
        return clone

    async def _carry(self, guest: Wristband, clone: Wristband) -> None:
        self._begin("walk", "3. The courier walks south with the north's logs")
        await self._walk(BEACH_BAR, clone)
        await self._pay(MAIN_BAR, "order cola", guest)
        await self._pay(BEACH_BAR, "order nachos", guest)
        await self._resolve_earlier_cases()

    async def _catch(self, clone: Wristband) -> None:
        self._begin("return", "4. The courier returns, and the dashboard shows the clone")
        await self._walk(MAIN_BAR, clone)
        if (await self._tap(BEACH_BAR, "order spritz", clone)).get("reason") != "held":
            raise DemoFailed(f"{BEACH_BAR} did not decline the clone as blocked")
        self._narrate(f"The clone is DECLINED at {BEACH_BAR}, still offline.")
        self.output.emit("caught", None, round=self.number)
        await trio.sleep(3 * STEP_S)
        await self.festival.counters[BEACH_BAR].type("cancel")

    async def _settle(self) -> None:
        self._act("5. The network returns, and the gateway resends everything")
        self.festival.network.set_connected(SOUTH, True)
        await self.festival.resend()
        if (resend := self.festival.last_resend) is None or not resend.is_unchanged:
            raise DemoFailed("resending changed the ledger")
        self._narrate(f"{resend.resent} entries are resent, and the ledger is unchanged.")
        await trio.sleep(2 * STEP_S)

    async def _resolve_earlier_cases(self) -> None:
        programs = self.festival.programs
        listed = await run_json("cases", "list", "--dir", directory_of(programs.site, GATEWAY))
        for case in listed["cases"]:
            if case["resolution"] is None:
                options = programs.office_options(GATEWAY)
                await run("cases", "resolve", case["id"], "credit", "--keep", MAIN_BAR, *options)
                self._narrate("A manager resolves the previous case, and credits the guest.")

    async def _walk(self, bar: str, clone: Wristband) -> None:
        festival, here = self.festival, self.festival.network.courier_at
        await festival.until(lambda: festival.observed.has_all(COURIER, here), "the courier to sync")
        festival.network.walk(bar)
        await festival.programs.children[COURIER].send_line(f"walk {ZONES[bar]}")
        await festival.until(lambda: bar in festival.informed_bars(clone), f"{bar} to detect the double spend")
        self._narrate(f"{bar} detects a DOUBLE SPEND, and blocks the wristband.")
        await trio.sleep(STEP_S)

    async def _pay(self, register: str, order: str, wristband: Wristband) -> None:
        verdict = await self._tap(register, order, wristband)
        if verdict["event"] != "green":
            raise DemoFailed(f"{register} declined '{order}': {verdict.get('staff')}")
        self._narrate(f"{register} approves {format_money(verdict['amount_minor'])}.")
        await trio.sleep(STEP_S)

    async def _tap(self, register: str, order: str, wristband: Wristband) -> dict[str, Any]:
        counter = self.festival.counters[register]
        async with waiting_for(f"{register} to take a payment"):
            while True:
                if not await counter.order(order):
                    raise DemoFailed(f"{register} did not accept '{order}'")
                await trio.sleep(STEP_S / 3)
                await self.festival.tray.tap(wristband, counter)
                if wristband.verdict is None:
                    raise DemoFailed(f"{register} did not respond to a wristband")
                if not CANNOT_SAVE(wristband.verdict):
                    return wristband.verdict.fields

    def _begin(self, step: str, title: str) -> None:
        self.output.emit("step", None, round=self.number, step=step)
        self._act(title)

    def _act(self, title: str) -> None:
        self.festival.narration = title.partition(". ")[2], ""
        self.stage.act(title)

    def _narrate(self, text: str) -> None:
        self.festival.narration = self.festival.narration[0], text
        self.stage.narrate(text)
