"""The story, act by act. Each act waits for what must happen and fails with :class:`DemoFailed` if it does not.

The script only acts: what it reports in the end is read from the devices' and the service's databases
(:mod:`mesh.demo.figures`).
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import trio

from mesh.demo.event import LOOPBACK, NORTH, SOUTH, DemoEvent, DemoReader, DemoWristband, format_money
from mesh.demo.phone import PHONE_S_MAX, ZoneProxy, browse, find_browser, render_qr_code
from mesh.demo.processes import ChildProcess, DemoFailed, OutputLine, ProcessGroup, event, run
from mesh.demo.stage import Stage

READERS: Final = ("Till", "Bar A", "Bar B", "Bar C", "Bar D")
LOOPBACK_OPTIONS: Final = ("--interface", LOOPBACK, "--json", "--until-eof")
_PHONE_SYNCED: Final = event("carried")
SLOW_BLOCK_MS: Final = 400
"""A wristband that programs this slowly gives time to cut the power in the middle of a write."""


@dataclass(slots=True)
class DemoObservations:
    """What the acts saw, for the checks at the end."""

    clone_tap_green: bool = False
    third_tap_green: bool = False
    declined_after_proof: bool = False
    contact_at: dict[str, float] = field(default_factory=dict)
    detected_at: dict[str, float] = field(default_factory=dict)
    ledger_before_resend: dict[str, Any] = field(default_factory=dict)
    resent: int = 0
    changed: int = 0


@dataclass(slots=True)
class CloneDemo:
    """The running event: its programs and its story so far."""

    event: DemoEvent
    stage: Stage
    children: ProcessGroup
    with_courier: bool
    proxy: ZoneProxy | None = None
    """Where a phone finds the zone that it is in; None: a courier device walks."""
    waits_for_phone: bool = False
    """Whether somebody is there who could scan a code."""
    observed: DemoObservations = field(default_factory=DemoObservations)
    readers: dict[str, ChildProcess] = field(default_factory=dict)
    _price_index: int = 0

    def next_price(self) -> int:
        self._price_index += 1
        return self.event.prices_minor[self._price_index % len(self.event.prices_minor)]

    # -- Act 1 -----------------------------------------------------------------------------------------------------

    async def open_bars(self) -> None:
        """Four bars and a till in two zones find each other; wristbands are topped up; sales go green."""
        self.stage.act("1. Four bars sell in two disconnected zones, without a server")
        async with trio.open_nursery() as nursery:
            for name in READERS:
                nursery.start_soon(self._start_reader, self.event.readers[name])
        for name in READERS:
            others = {post.name for post in self.event.readers.values() if post.zone == self.event.readers[name].zone}
            for other in sorted(others - {name}):
                await self.readers[name].expect(event("met", peer=other), f"it met {other}")
        self.stage.narrate("North: Till, Bar A and Bar B gossip their logs. South: Bar C and Bar D.")
        for band in self.event.wristbands:
            await self.tap("Till", band.image, "topup", band.top_up_minor)
        topped_up = format_money(sum(band.top_up_minor for band in self.event.wristbands))
        self.stage.narrate(f"The till tops up {len(self.event.wristbands)} wristbands with {topped_up} in total.")
        for band, bar in zip(self.event.wristbands[1:], ("Bar B", "Bar C", "Bar D"), strict=True):
            price = self.next_price()
            await self.tap(bar, band.image, "sale", price)
            self.stage.narrate(f"{bar} approves {format_money(price)} from {band.name}.")

    async def _start_reader(self, post: DemoReader) -> None:
        child = await self.children.start(
            post.name,
            "reader",
            "run",
            "--dir",
            str(post.directory),
            "--zone",
            post.zone,
            "--device",
            post.antenna,
            *(("--phones", f"{LOOPBACK}:0") if self.proxy is not None else ()),
            *LOOPBACK_OPTIONS,
        )
        self.readers[post.name] = child
        await child.expect(event("ready"), "it is ready")

    # -- Act 2 -----------------------------------------------------------------------------------------------------

    async def clone_spends(self) -> None:
        """One wristband is copied; the original pays at Bar A and the copy at Bar C, in the other zone."""
        self.stage.act("2. A wristband is cloned")
        original, price = self.event.wristbands[0], self.event.clone_price_minor
        await run("wristband", "clone", str(original.image), str(self.clone_image))
        await self.tap("Bar A", original.image, "sale", price)
        await self.tap("Bar C", self.clone_image, "sale", price)
        self.observed.clone_tap_green = True
        self.stage.narrate(
            f"The original pays {format_money(price)} at Bar A, and the clone {format_money(price)} at Bar C."
        )
        self.stage.narrate("Both are approved: neither zone has the other's logs yet.")

    @property
    def clone_image(self) -> Path:
        return self.event.directory / "band-1-copy.json"

    # -- Act 3 -----------------------------------------------------------------------------------------------------

    async def courier_walks(self) -> None:
        """A courier carries the logs from north to south and back; both bars turn red with both signed taps."""
        self.stage.act("3. A courier carries the logs between the zones")
        courier = await self.children.start(
            "Courier", "courier", "run", "--dir", str(self.event.courier), "--zone", NORTH, *LOOPBACK_OPTIONS
        )
        await self._wait_until_synced(courier, ("Till", "Bar A", "Bar B"), 0)
        self.stage.narrate("The courier copies the north's logs and walks south.")
        await self._walk(courier, SOUTH, "Bar C", ("Bar C", "Bar D"))
        self.stage.narrate("The courier walks back north with the south's logs.")
        await self._walk(courier, NORTH, "Bar A", ("Till", "Bar A", "Bar B"))

    async def _walk(self, courier: ChildProcess, zone: str, bar: str, everybody: tuple[str, ...]) -> None:
        heard = {name: len(self.readers[name].output) for name in everybody}
        mark = await courier.send_line(f"walk {zone}")
        red = await self.readers[bar].expect(event("conflict"), "a wristband was spent twice", since=heard[bar])
        await self._wait_until_synced(courier, everybody, mark)
        # Contact is with the zone: who met the courier first told the others.
        met = [
            await self.readers[name].expect(event("met", peer="Courier"), "it met the courier", since=heard[name])
            for name in everybody
        ]
        self.observed.contact_at[bar] = min(said.at for said in met)
        self._report_double_spend(bar, red)

    def _report_double_spend(self, bar: str, conflict: OutputLine) -> None:
        self.observed.detected_at[bar] = conflict.at
        readers = " and ".join(sorted(tap["reader"] for tap in conflict.fields["taps"]))
        self.stage.narrate(f"{bar} detects a DOUBLE SPEND, with signed taps from {readers}.")

    async def _wait_until_synced(self, courier: ChildProcess, readers: tuple[str, ...], since: int) -> None:
        for name in readers:
            await courier.expect(event("in_step", peer=name), f"it is in step with {name}", since=since)

    async def phone_walks(self) -> None:
        """The same by a phone: it takes pieces of logs in the north and hands them over in the south, and back."""
        assert self.proxy is not None
        self.stage.act("3. A phone carries the logs between the zones")
        await self._point_proxy_at("Bar A")
        if not (self.waits_for_phone and await self._wait_for_phone(self.proxy.address)):
            self.stage.narrate("A local browser stands in for the phone.")
            profile = self.event.directory / "browser"
            self.children.nursery.start_soon(browse, find_browser(), self.proxy.address, profile)
        await self.readers["Bar A"].expect(_PHONE_SYNCED, "a phone took its logs")
        self.stage.narrate("The phone copies the north's logs and moves south.")
        await self._carry_to("Bar C")
        await self.readers["Bar C"].expect(_PHONE_SYNCED, "a phone took its logs")
        self.stage.narrate("The phone moves back north with the south's logs.")
        await self._carry_to("Bar A")

    async def _wait_for_phone(self, address: str) -> bool:
        """Show the way to the page; False if nobody came."""
        self.stage.code(render_qr_code(address))
        self.stage.narrate(f"Scan this with a phone on this network, and keep the page open: {address}")
        came = await self.readers["Bar A"].wait_for(PHONE_S_MAX, _PHONE_SYNCED)
        self.stage.code("")
        return came is not None

    async def _point_proxy_at(self, name: str) -> None:
        assert self.proxy is not None
        said = await self.readers[name].expect(event("phones"), "it has a page for phones")
        self.proxy.switch_to(said.fields["port"])

    async def _carry_to(self, bar: str) -> None:
        mark = len(self.readers[bar].output)
        await self._point_proxy_at(bar)
        self.observed.contact_at[bar] = trio.current_time()
        red = await self.readers[bar].expect(event("conflict"), "a wristband was spent twice", since=mark)
        self._report_double_spend(bar, red)

    # -- Act 4 -----------------------------------------------------------------------------------------------------

    async def third_bar(self) -> None:
        """The copy is tried at a third bar: declined if the courier walked, green if not. No gateway runs yet."""
        self.stage.act("4. The clone tries a third bar")
        price = self.event.clone_price_minor
        said = await self._try_tap("Bar D", self.clone_image, "sale", price)
        if said.event == "green":
            self.observed.third_tap_green = True
            self.stage.narrate("APPROVED at Bar D: no courier has brought it the north's logs.")
        else:
            self.observed.declined_after_proof = said.fields.get("reason") == "held"
            self.stage.narrate("DECLINED at Bar D, still offline: the wristband is blocked.")

    # -- Act 5 -----------------------------------------------------------------------------------------------------

    async def kill_and_settle(self) -> None:
        """A reader dies in the middle of a tap and comes back; a gateway forwards everything, twice."""
        self.stage.act("5. A reader crashes, then the gateway comes online")
        await self._power_cut("Bar B", self.event.wristbands[1], self.next_price())
        service = await self.children.start(
            "Settlement",
            "settlement",
            "run",
            "--dir",
            str(self.event.settlement),
            "--listen",
            f"{LOOPBACK}:0",
            "--json",
        )
        address = (await service.expect(event("ready"), "it is ready")).fields["address"]
        gateway = await self.children.start(
            "Gateway",
            "gateway",
            "run",
            "--dir",
            str(self.event.gateway),
            "--zone",
            NORTH,
            "--upstream",
            address,
            *(("--phones", f"{LOOPBACK}:0") if self.proxy is not None else ()),
            *LOOPBACK_OPTIONS,
        )
        await self._wait_until_synced(gateway, READERS, 0)
        await self._wait_until_forwarded(gateway)
        self.observed.ledger_before_resend = await read_ledger(self.event)
        self.stage.narrate(
            f"The gateway forwards {self.observed.ledger_before_resend['entries']} log entries to the ledger."
        )
        mark = await gateway.send_line("resend")
        said = await gateway.expect(event("resent"), "it sent everything again", since=mark)
        self.observed.resent, self.observed.changed = said.fields["resent"], said.fields["changed"]
        self.stage.narrate(f"It resends them, and {self.observed.changed} are posted again: settlement is idempotent.")
        if self.proxy is not None:
            self.proxy.switch_to((await gateway.expect(event("phones"), "it has a page for phones")).fields["port"])
            await gateway.expect(event("arrived"), "all that the phone carried has arrived")
            self.stage.narrate("The phone reaches the gateway and learns that its sales are settled.")

    async def _power_cut(self, bar: str, band: DemoWristband, price: int) -> None:
        """Kill a reader while a wristband is being written; start it again; hold the same wristband to it."""
        reader = self.readers[bar]
        async with self._present(bar, band.image, "--block-ms", str(SLOW_BLOCK_MS)) as chip:
            await reader.send_line(f"sale {price / 100:.2f}")
            await chip.expect(event("programming"), "it is being written")
            await reader.kill()
        self.stage.screen(bar, "killed in the middle of a tap", "red")
        await self._start_reader(self.event.readers[bar])
        await self._present_again(bar, band.image)
        self.stage.narrate(f"{bar} is killed during a tap, restarts, and charges {format_money(price)} once.")

    async def _present_again(self, bar: str, image: Path) -> None:
        reader = self.readers[bar]
        async with self._present(bar, image):
            said = await reader.expect(lambda said: said.event in ("green", "red"), "the tap ended")
        if said.event != "green":
            raise DemoFailed(f"{bar} did not finish the tap that was cut off: {said.fields.get('staff')}")
        if said.fields["already"]:
            await reader.send_line("served")

    async def _wait_until_forwarded(self, gateway: ChildProcess) -> None:
        """Until the service has everything that the gateway holds."""
        with trio.fail_after(60):
            while True:
                mark = await gateway.send_line("status")
                status = await gateway.expect(event("status"), "how it stands", since=mark)
                if status.fields["remaining"] == 0 and status.fields["reached"]:
                    return
                await trio.sleep(0.2)

    # -- Tapping ---------------------------------------------------------------------------------------------------

    async def tap(self, bar: str, image: Path, order: str, amount_minor: int) -> OutputLine:
        """An order and a wristband; it must go green."""
        said = await self._try_tap(bar, image, order, amount_minor)
        if said.event != "green":
            raise DemoFailed(
                f"{order} of {format_money(amount_minor)} at {bar} was declined: {said.fields.get('staff')}"
            )
        return said

    async def _try_tap(self, bar: str, image: Path, order: str, amount_minor: int) -> OutputLine:
        reader = self.readers[bar]
        async with self._present(bar, image):
            mark = await reader.send_line(f"{order} {amount_minor / 100:.2f}")
            return await reader.expect(lambda said: said.event in ("green", "red"), "the tap ended", since=mark)

    @asynccontextmanager
    async def _present(self, bar: str, image: Path, *options: str) -> AsyncIterator[ChildProcess]:
        """A wristband held to a reader for as long as the block lasts."""
        post = self.event.readers[bar]
        chip = await self.children.start(
            image.stem, "wristband", "run", "--port", str(post.port), "--image", str(image), "--json", *options
        )
        await chip.expect(event("ready"), "it is held to the reader")
        try:
            yield chip
        finally:
            with trio.CancelScope(shield=True):
                await chip.stop()
            self.children.running.remove(chip)


async def read_ledger(event: DemoEvent) -> dict[str, Any]:
    """The settlement service's books, from its database."""
    books: dict[str, Any] = json.loads(await run("settlement", "show", "--dir", str(event.settlement), "--json"))
    return books
