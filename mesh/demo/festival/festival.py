"""One running festival. A visitor plays it through :mod:`.server`, or a script through :mod:`mesh.demo.watch`."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple, NoReturn

import trio

from mesh.demo.event import RIVERSIDE, EventProfile, create_event
from mesh.demo.festival import site
from mesh.demo.festival.counters import Counter, Wristband
from mesh.demo.festival.crowd import Crowd
from mesh.demo.festival.network import GUEST_PAGE, Network
from mesh.demo.festival.observer import Observation, Observer, Payment
from mesh.demo.festival.programs import Power, Programs
from mesh.demo.festival.site import BARS, COURIER, GATEWAY, LEDGER, LINKS, REGISTERS, SERVER, TILL, UPLINK, ZONES
from mesh.demo.festival.tray import NotPossible, Tray
from mesh.demo.launcher import open_launcher
from mesh.demo.play import show_line
from mesh.demo.processes import ChildProcess, DemoFailed, OutputLine, event, waiting_for
from mesh.demo.stage import Stage

OBSERVE_S: Final = 0.3
_FIRST_WRISTBANDS: Final = 2


@dataclass(slots=True)
class Case:
    """A double spend, with the fields of its latest `conflict` event."""

    fields: dict[str, Any]
    was_offline: dict[str, bool] = field(default_factory=dict)
    """The devices that have reported it, in order, and whether each had no network then."""


class Resend(NamedTuple):
    """The gateway's counts of entries, and the ledger's totals before and after."""

    resent: int
    new: int
    before: dict[str, Any]
    after: dict[str, Any]
    was_complete: bool
    """True if the ledger had every payment of the festival."""

    @property
    def is_unchanged(self) -> bool:
        return not self.new and all(self.before[key] == self.after[key] for key in ("taps", "sales_minor"))


class Festival:
    def __init__(
        self, programs: Programs, network: Network, tasks: trio.Nursery, seed: int, profile: EventProfile = RIVERSIDE
    ) -> None:
        self.profile = profile
        self.programs, self.network, self.tasks = programs, network, tasks
        self.counters = {name: Counter(name, programs) for name in REGISTERS}
        self.tray = Tray(programs.site, Random(f"tray {seed}"))
        self.crowd = Crowd(programs.site, Random(f"crowd {seed}"), profile)
        self.observed = Observation()
        self.cases: dict[str, Case] = {}
        self.last_resend: Resend | None = None
        self.is_resending = False
        self.narration = "", ""
        """A script's current act, and its latest line."""
        self._has_observed = trio.Event()

    @property
    def is_scripted(self) -> bool:
        return COURIER in self.programs.children

    async def start(self) -> None:
        await self.programs.start()
        for _ in range(_FIRST_WRISTBANDS):
            self.tray.add()
        for counter in self.counters.values():
            register = self.programs.children[counter.name]
            await register.ask(f"float {self.profile.worth(150)}", "drawer", to="open its cash drawer")
            self.tasks.start_soon(self.crowd.queue_at, counter)
        if self.profile.is_rehearsal:
            await self._issue_wristbands()
        self.tasks.start_soon(self._observe, Observer(self.programs.site, COURIER if self.is_scripted else SERVER))
        for link in LINKS:
            if not self._has_linked(link):  # Each wait takes two observations.
                await self.until(partial(self._has_linked, link), f"{link[0]} to connect to {link[1]}")

    async def _issue_wristbands(self) -> None:
        """Let volunteers start at the bar, with one wristband that pays for any round and one that is declined."""
        till = self.counters[TILL]
        for wristband, minor in zip(self.tray.wristbands.values(), (self.profile.per_tap_cap_minor, 0), strict=True):
            async with till.turn:
                if await till.order(f"issue {self.profile.currency.format_plain(minor)}"):
                    await till.tap(wristband)
                    await till.tap(wristband)  # Its balance replaces the guest's QR code on the screen.
            wristband.verdict = None

    def _has_linked(self, link: tuple[str, str]) -> bool:
        for child in self.programs.children.values():
            if child.process.returncode is not None:
                raise DemoFailed(f"{child.name} stopped at the start: {child.stderr}")
        return self.observed.is_linked(*link)

    async def until(self, condition: Callable[[], bool], description: str) -> None:
        """Wait for an observation, begun after this call, for which `condition` holds. Raises `DemoFailed`."""
        async with waiting_for(description):
            await self._has_observed.wait()
            while True:
                await self._has_observed.wait()
                if condition():
                    return

    async def set_power(self, register: str, has_power: bool) -> None:
        if not has_power:
            await self.programs.power_off(register)
        elif self.programs.power[register] is Power.OFF:
            await self.programs.power_on(register)
            await self.crowd.resume_at(self.counters[register])

    async def resend(self) -> None:
        """Let the ledger catch up, then make the gateway send it every entry again."""
        if self.is_resending:
            raise NotPossible("The gateway is already resending.")
        self._require_uplink()
        self.is_resending = self.crowd.is_paused = True
        self.last_resend = None
        try:
            await self.until(self._is_quiet, "the ledger to catch up")
            before, was_complete = await self._read_ledger(), self.observed.has_all(LEDGER)
            counts = await self._resend_entries()
            self.last_resend = Resend(*counts, before, await self._read_ledger(), was_complete)
        finally:
            self.is_resending = self.crowd.is_paused = False

    def can_link(self, link: tuple[str, str]) -> bool:
        return self.network.is_possible(link) and not any(map(self.observed.is_revoked, link))

    def has(self, name: str, payment: Payment) -> bool:
        """Return True if a device, the ledger or the courier has stored a payment."""
        if name != COURIER or self.is_scripted:
            return self.observed.has(name, payment)
        chunks = self.network.phone_chunks
        return any(one.log_id == payment.log_id and one.first_seq <= payment.seq <= one.last_seq for one in chunks)

    def informed_bars(self, wristband: Wristband) -> list[str]:
        """Return the bars that have reported a double spend of this wristband."""
        cases = [case for case in self.cases.values() if case.fields["card"] == wristband.card.hex()]
        return [bar for bar in BARS if any(bar in case.was_offline for case in cases)]

    def on_line(self, child: ChildProcess, line: OutputLine) -> None:
        if line.event == "conflict" and child.name in ZONES:
            case = self.cases.setdefault(line.fields["card"] + line.fields["consumed"], Case(line.fields))
            case.fields = line.fields
            case.was_offline.setdefault(child.name, ZONES[child.name] in self.network.cut)

    async def _resend_entries(self) -> tuple[int, int]:
        gateway = self.programs.children[GATEWAY]
        mark = await gateway.send_line("resend")

        def has_finished() -> bool:
            self._require_uplink()
            return any(map(event("resent"), gateway.output[mark:]))

        await self.until(has_finished, "the gateway to resend")
        line = await gateway.expect("resent", to="resend the logs", since=mark)
        return line.fields["resent"], line.fields["changed"]

    def _require_uplink(self) -> None:
        if self.observed.is_revoked(GATEWAY):
            raise NotPossible("The office has revoked the gateway. Start again to resend.")
        if {GATEWAY, LEDGER} & set(self.programs.stopped()):
            raise NotPossible("The gateway or the ledger has stopped. Start again to resend.")
        if UPLINK in self.network.cut:
            raise NotPossible("The gateway cannot reach the ledger. Restore the uplink, then resend.")

    def _is_quiet(self) -> bool:
        """Return True if nobody is paying, and the ledger has the payments of every device that can reach it."""
        self._require_uplink()
        sources = [GATEWAY, *(name for name in REGISTERS if self.can_link((name, GATEWAY)))]
        is_paying = any(counter.turn.locked() for counter in self.counters.values())
        return not is_paying and all(self.observed.has_all(LEDGER, source) for source in sources)

    async def _read_ledger(self) -> dict[str, Any]:
        await self.until(lambda: self.observed.ledger is not None, "the ledger's totals")
        assert self.observed.ledger is not None
        return self.observed.ledger

    async def _observe(self, observer: Observer) -> NoReturn:
        while True:
            self.observed = await trio.to_thread.run_sync(observer.observe)
            self._has_observed.set()
            self._has_observed = trio.Event()
            await trio.sleep(OBSERVE_S)


@asynccontextmanager
async def open_festival(
    seed: int, stage: Stage, page_port: int, *, is_scripted: bool, profile: EventProfile
) -> AsyncIterator[Festival]:
    """Run a new festival for the page on `page_port`. Its processes and files are gone after the block."""

    def on_line(child: ChildProcess, line: OutputLine) -> None:
        show_line(stage, child, line)
        festival.on_line(child, line)

    devices = site.SCRIPTED_DEVICES if is_scripted else site.PLAYED_DEVICES
    async with open_launcher(devices, on_line, is_scripted=is_scripted) as launcher, trio.open_nursery() as tasks:
        network = Network()
        await network.open(tasks, page_port)
        programs = Programs(launcher, network, tasks, bars_take_cards=profile.bars_take_cards)
        festival = Festival(programs, network, tasks, seed, profile)
        addresses = {"guest_page": festival.programs.pages[GUEST_PAGE]}
        if SERVER in devices:
            addresses["phone_uplink"] = f"http://{network.relays[site.MOBILE_DATA]}/"
        await create_event(launcher.site, devices, partial(site.configure_venue, profile, addresses), profile=profile)
        await festival.start()
        yield festival
        tasks.cancel_scope.cancel()
