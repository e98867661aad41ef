"""`tapmesh demo --watch`: the clone demo's venue with its dashboard and office, repeating one story until stopped.

The dashboard runs beside the gateway in the north. The south's logs reach it by courier alone.
"""

from __future__ import annotations

import itertools
import json
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from mesh.demo.acts import CloneDemo
from mesh.demo.event import LOOPBACK, NORTH, SOUTH, format_money
from mesh.demo.play import create_event, open_processes
from mesh.demo.processes import ChildProcess, DemoFailed, event, run
from mesh.demo.stage import Stage
from mesh.shell.system.output import Output

STEP_S: Final = 4.5
"""The time between two sales, in which the dashboard shows the first."""
_TOP_UP_MINOR: Final = 7500
"""Enough for a guest's nine sales at the highest price."""


async def watch_demo(seed: int, stage: Stage, output: Output) -> None:
    """Run until Ctrl-C or a request to terminate. `output` receives the events for `--json`."""
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, signal.SIGHUP) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_play, seed, stage, output)
            await anext(signals)
            nursery.cancel_scope.cancel()


async def _play(seed: int, stage: Stage, output: Output) -> None:
    async with create_event(seed, stage) as venue, open_processes(stage) as children:
        demo = CloneDemo(venue, stage, children, with_courier=True)
        await demo.start_readers()
        north = await _north_only_options(demo)
        courier = await _open_venue(demo, north)
        dashboard = await children.start(
            "Dashboard", "dashboard", str(venue.gateway), "--listen", f"{LOOPBACK}:0", "--json"
        )
        address = (await dashboard.expect(event("ready"), "it is ready")).fields["address"]
        output.emit("dashboard", None, address=address, directory=str(venue.gateway))
        stage.act(f"Open the dashboard: {address}")
        office = await children.start(
            "Office", "office", *_office_options(demo), *north, "--port", "0", "--join-port", "0", "--json"
        )
        office_address = (await office.expect(event("ready"), "it is ready")).fields["address"]
        output.emit("office", None, address=office_address)
        stage.act(f"Open the office: {office_address}")
        stage.narrate(f"For the same report as text, run: tapmesh night {venue.gateway}")
        for number in itertools.count(1):
            await _Round(demo, courier, north, output, number).play()
            children.discard_output()
            stage.act(f"The demo repeats until Ctrl-C. Dashboard: {address}")
            stage.act(f"Office: {office_address}")


def _office_options(demo: CloneDemo) -> tuple[str, ...]:
    return "--venue", str(demo.event.directory / "venue"), "--interface", LOOPBACK


async def _north_only_options(demo: CloneDemo) -> list[str]:
    """Return the options that confine a gateway or the office, which would link to any zone, to the north."""
    options = ["--no-mdns"]
    for name in demo.event.readers_in(NORTH):
        ready = await demo.readers[name].expect(event("ready"), "it is ready")
        options += "--peer", f"{LOOPBACK}:{ready.fields['port']}"
    return options


async def _open_venue(demo: CloneDemo, north: list[str]) -> ChildProcess:
    """Start the gateway and the courier. Return the courier after it has introduced the south to the gateway."""
    await demo.start_gateway(*north)
    demo.stage.narrate("North: Till, Bar A, Bar B and the gateway. South: Bar C and Bar D.")
    courier = await demo.start_courier()
    await demo.walk(courier, SOUTH)
    await trio.sleep(STEP_S)
    await demo.walk(courier, NORTH)
    return courier


@dataclass(frozen=True, slots=True)
class _Round:
    """One telling of the story, with new wristbands."""

    demo: CloneDemo
    courier: ChildProcess
    north: list[str]
    output: Output
    number: int

    async def play(self) -> None:
        guest, original, clone = (self._image(name) for name in ("guest", "original", "clone"))
        await self._partition(guest, original)
        await self._clone(original, clone)
        await self._walk(guest)
        await self._catch(guest, clone)
        for image in (guest, original, clone):
            image.unlink()

    def _image(self, name: str) -> Path:
        return self.demo.event.directory / f"{name}-{self.number}.json"

    async def _partition(self, guest: Path, original: Path) -> None:
        self._begin("partition", "1. The south is cut off, and keeps selling")
        for image in (guest, original):
            await run("wristband", "new", str(image), "--chip", "ntag213")
            await self.demo.tap("Till", image, "topup", _TOP_UP_MINOR)
        self.demo.stage.narrate("Sales in the north reach the ledger at once. The south soon shows as silent.")
        await self._sell(guest, "Bar A", "Bar C", "Bar B", "Bar D")

    async def _resolve_earlier_cases(self) -> None:
        venue = self.demo.event
        for case in json.loads(await run("cases", "list", "--dir", str(venue.gateway), "--json"))["cases"]:
            if case["resolution"] is None:
                options = (*_office_options(self.demo), *self.north)
                await run("cases", "resolve", case["id"], "credit", "--keep", "Bar A", *options)
                self.demo.stage.narrate("A manager resolves the previous case, and credits the guest.")

    async def _clone(self, original: Path, clone: Path) -> None:
        self._begin("clone", "2. A wristband is cloned")
        await run("wristband", "clone", str(original), str(clone))
        await self._sell(original, "Bar A")
        await self._sell(clone, "Bar C")
        self.demo.stage.narrate("Original and clone both paid: neither zone has the other's logs.")

    async def _walk(self, guest: Path) -> None:
        self._begin("walk", "3. The courier walks south, out of the gateway's range")
        await self.demo.walk_until_detected(self.courier, SOUTH, "Bar C")
        await self._sell(guest, "Bar B", "Bar D", "Bar A", "Bar C")
        await self._resolve_earlier_cases()
        await trio.sleep(3 * STEP_S)  # The north reports the courier's absence only with its next heartbeats.

    async def _catch(self, guest: Path, clone: Path) -> None:
        self._begin("return", "4. The courier returns, and the dashboard shows the clone")
        await self.demo.walk_until_detected(self.courier, NORTH, "Bar A")
        line = await self.demo.try_tap("Bar D", clone, "sale", self.demo.next_price())
        if line.fields.get("reason") != "held":
            raise DemoFailed("Bar D did not decline the clone as blocked")
        self.demo.stage.narrate("The clone is DECLINED at Bar D, still offline.")
        self.output.emit("caught", None, round=self.number)
        await self._sell(guest, "Bar B")
        await trio.sleep(3 * STEP_S)

    def _begin(self, step: str, title: str) -> None:
        self.output.emit("step", None, round=self.number, step=step)
        self.demo.stage.act(title)

    async def _sell(self, image: Path, *bars: str) -> None:
        for bar in bars:
            price = self.demo.next_price()
            await self.demo.tap(bar, image, "sale", price)
            self.demo.stage.narrate(f"{bar} approves {format_money(price)}.")
            await trio.sleep(STEP_S)
