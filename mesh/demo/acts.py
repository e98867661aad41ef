"""The script of the clone demo. Each act waits for its expected events, or raises :class:`DemoFailed`.

The final figures come from the devices' databases (:mod:`mesh.demo.figures`), not from this script.
"""

from __future__ import annotations

import json
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import trio

from mesh.demo.event import LOOPBACK, NORTH, SOUTH, DemoEvent, DemoReader, DemoWristband, format_money
from mesh.demo.phone import PHONE_S_MAX, browse, find_browser
from mesh.demo.processes import ChildProcess, DemoFailed, OutputLine, ProcessGroup, event, present_wristband, run
from mesh.demo.relay import Route, listen
from mesh.demo.stage import Stage
from mesh.payments.service.night import read_night
from mesh.web.qr import qr_text

READERS: Final = ("Till", "Bar A", "Bar B", "Bar C", "Bar D")
LOOPBACK_OPTIONS: Final = ("--interface", LOOPBACK, "--json", "--until-eof")
SEPARATE_ZONES: Final = "--separate-zones"
"""All programs of the demo share one network, on which the zones would otherwise sync without a courier."""
_PHONE_SYNCED: Final = event("carried")
SLOW_BLOCK_MS: Final = 400
"""Slows a wristband write enough to kill the reader in the middle of it."""


@dataclass(slots=True)
class DemoObservations:
    """Results that the acts record for the final checks. Times are in seconds on trio's clock, by bar."""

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
    """The demo's running processes, with one public method per act."""

    event: DemoEvent
    stage: Stage
    children: ProcessGroup
    with_courier: bool
    phone_at: str | None = None
    """The local address to which a phone connects, if one carries the logs. On loopback, a browser stands in."""
    keyed: bool = False
    observed: DemoObservations = field(default_factory=DemoObservations)
    readers: dict[str, ChildProcess] = field(default_factory=dict)
    _phone_route: Route = field(default_factory=Route)
    _price_index: int = 0

    def next_price(self) -> int:
        self._price_index += 1
        return self.event.prices_minor[self._price_index % len(self.event.prices_minor)]

    async def open_bars(self) -> None:
        """Start four bars and a top-up station in two zones, top up the wristbands and make a few sales."""
        self.stage.act("1. Four bars sell in two disconnected zones, without a server")
        await self._start_readers()
        self.stage.narrate("North: Till, Bar A and Bar B sync with each other. South: Bar C and Bar D.")
        for wristband in self.event.wristbands:
            await self.tap("Till", wristband.image, "topup", wristband.top_up_minor)
        topped_up = format_money(sum(wristband.top_up_minor for wristband in self.event.wristbands))
        self.stage.narrate(f"The till tops up {len(self.event.wristbands)} wristbands with {topped_up} in total.")
        for wristband, bar in zip(self.event.wristbands[1:], ("Bar B", "Bar C", "Bar D"), strict=True):
            price = self.next_price()
            await self.tap(bar, wristband.image, "sale", price)
            self.stage.narrate(f"{bar} approves {format_money(price)} from {wristband.name}.")

    async def _start_readers(self) -> None:
        """Start all readers, and wait until those in each zone have synced."""
        async with trio.open_nursery() as nursery:
            for name in READERS:
                nursery.start_soon(self._start_reader, self.event.readers[name])
        for name in READERS:
            for other in self.event.readers_in(self.event.readers[name].zone):
                if other != name:
                    await self.readers[name].expect(event("met", peer=other), f"it synced with {other}")

    async def _start_courier(self) -> ChildProcess:
        """Start the courier in the north, and wait until it has that zone's logs."""
        courier = await self.children.start(
            "Courier",
            "courier",
            "run",
            "--dir",
            str(self.event.courier),
            "--zone",
            NORTH,
            SEPARATE_ZONES,
            *LOOPBACK_OPTIONS,
        )
        await self._wait_until_synced(courier, self.event.readers_in(NORTH), 0)
        return courier

    async def _walk(self, courier: ChildProcess, zone: str) -> None:
        """Move the courier, and wait until it has synced with the readers there."""
        await self._wait_until_synced(courier, self.event.readers_in(zone), await courier.send_line(f"walk {zone}"))

    async def _start_gateway(self) -> ChildProcess:
        """Start the settlement service, and a gateway in the north that forwards to it."""
        service_options = ("--dir", str(self.event.settlement), "--listen", f"{LOOPBACK}:0", "--json")
        service = await self.children.start("Settlement", "settlement", "run", *service_options)
        address = (await service.expect(event("ready"), "it is ready")).fields["address"]
        options = ("--dir", str(self.event.gateway), "--zone", NORTH, "--upstream", address)
        return await self.children.start("Gateway", "gateway", "run", *options, *self._network_options())

    async def _start_reader(self, site: DemoReader) -> None:
        options = ("--dir", str(site.directory), "--zone", site.zone, SEPARATE_ZONES, "--device", site.antenna)
        child = await self.children.start(site.name, "reader", "run", *options, *self._network_options())
        self.readers[site.name] = child
        await child.expect(event("ready"), "it is ready")

    def _network_options(self) -> tuple[str, ...]:
        return LOOPBACK_OPTIONS if self.phone_at is None else ("--phones", f"{LOOPBACK}:0", *LOOPBACK_OPTIONS)

    async def clone_spends(self) -> None:
        """Clone a wristband, then spend the original at Bar A and the clone at Bar C in the other zone."""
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

    async def courier_walks(self) -> None:
        """Carry the logs south and back with a courier, so that both bars detect the double spend."""
        self.stage.act("3. A courier carries the logs between the zones")
        courier = await self._start_courier()
        self.stage.narrate("The courier copies the north's logs and walks south.")
        await self._walk_until_detected(courier, SOUTH, "Bar C")
        await self._report_backlog("Bar C", NORTH)
        self.stage.narrate("The courier walks back north with the proof.")
        await self._walk_until_detected(courier, NORTH, "Bar A")

    async def _walk_until_detected(self, courier: ChildProcess, zone: str, bar: str) -> None:
        """Move the courier, and wait until `bar` reports the double spend."""
        zone_readers = self.event.readers_in(zone)
        marks = {name: len(self.readers[name].output) for name in zone_readers}
        await self._walk(courier, zone)
        conflict = await self.readers[bar].expect(event("conflict"), "a wristband was spent twice", since=marks[bar])
        # Measure from the courier's first contact with any reader in the zone, which gossips to the rest.
        met = [
            await self.readers[name].expect(
                event("met", peer="Courier"), "it synced with the courier", since=marks[name]
            )
            for name in zone_readers
        ]
        self.observed.contact_at[bar] = min(line.at for line in met)
        self._report_double_spend(bar, conflict)

    def _report_double_spend(self, bar: str, detection: OutputLine) -> None:
        self.observed.detected_at[bar] = detection.at
        readers = " and ".join(sorted(tap["reader"] for tap in detection.fields["taps"]))
        self.stage.narrate(f"{bar} detects a DOUBLE SPEND, with signed taps from {readers}.")

    async def _report_backlog(self, bar: str, zone: str) -> None:
        """Show the reason for the return trip, from the night report of `bar`."""
        report = await trio.to_thread.run_sync(read_night, self.event.readers[bar].directory)
        if not any(backlog.zone == zone for backlog in report.backlogs):
            raise DemoFailed(f"{bar} did not warn that the {zone} has not received the wristband block")
        self.stage.narrate(f"{bar} blocks the wristband, and warns that the {zone} has not confirmed it.")

    async def _wait_until_synced(self, courier: ChildProcess, readers: tuple[str, ...], since: int) -> None:
        for name in readers:
            await courier.expect(event("in_step", peer=name), f"it is in sync with {name}", since=since)

    async def phone_walks(self) -> None:
        """Like :meth:`courier_walks`, but a phone's browser carries the logs as encrypted chunks."""
        assert self.phone_at is not None
        self.stage.act("3. A phone carries the logs between the zones")
        await self._move_phone_to("Bar A")
        port = await listen(self.children.nursery, self._phone_route.forward, self.phone_at)
        address = f"http://{self.phone_at}:{port}/"
        if self.phone_at == LOOPBACK or not await self._wait_for_phone(address):
            self.stage.narrate("A local browser stands in for the phone.")
            profile = self.event.directory / "browser"
            self.children.nursery.start_soon(browse, find_browser(), address, profile)
        await self.readers["Bar A"].expect(_PHONE_SYNCED, "a phone took its logs")
        self.stage.narrate("The phone copies the north's logs and moves south.")
        await self._carry_to("Bar C")
        await self.readers["Bar C"].expect(_PHONE_SYNCED, "a phone took its logs")
        await self._report_backlog("Bar C", NORTH)
        self.stage.narrate("The phone moves back north with the proof.")
        await self._carry_to("Bar A")

    async def _wait_for_phone(self, address: str) -> bool:
        """Show the courier page's QR code. Return False if no phone syncs in time."""
        self.stage.code(qr_text(address))
        self.stage.narrate(f"Scan this with a phone on this network, and keep the page open: {address}")
        synced = await self.readers["Bar A"].wait_for(PHONE_S_MAX, _PHONE_SYNCED)
        self.stage.code("")
        return synced is not None

    async def _move_phone_to(self, name: str) -> None:
        line = await self.readers[name].expect(event("phones"), "it is serving the page for phones")
        self._phone_route.switch_to(line.fields["port"])

    async def _carry_to(self, bar: str) -> None:
        mark = len(self.readers[bar].output)
        await self._move_phone_to(bar)
        self.observed.contact_at[bar] = trio.current_time()
        conflict = await self.readers[bar].expect(event("conflict"), "a wristband was spent twice", since=mark)
        self._report_double_spend(bar, conflict)

    async def third_bar(self) -> None:
        """Try the clone at a third bar, still without a gateway. It is declined only if the logs were carried there."""
        self.stage.act("4. The clone tries a third bar")
        price = self.event.clone_price_minor
        line = await self.try_tap("Bar D", self.clone_image, "sale", price)
        if line.event == "green":
            self.observed.third_tap_green = True
            self.stage.narrate("APPROVED at Bar D: no courier has brought it the north's logs.")
        else:
            self.observed.declined_after_proof = line.fields.get("reason") == "held"
            self.stage.narrate("DECLINED at Bar D, still offline: the wristband is blocked.")

    async def kill_and_settle(self) -> None:
        """Crash and restart a reader during a tap, then forward all logs twice to show idempotent settlement."""
        self.stage.act("5. A reader crashes, then the gateway comes online")
        await self._power_cut("Bar B", self.event.wristbands[1], self.next_price())
        gateway = await self._start_gateway()
        await self._wait_until_synced(gateway, READERS, 0)
        await self._wait_until_forwarded(gateway)
        self.observed.ledger_before_resend = await read_ledger(self.event)
        self.stage.narrate(
            f"The gateway forwards {self.observed.ledger_before_resend['entries']} log entries to the ledger."
        )
        mark = await gateway.send_line("resend")
        line = await gateway.expect(event("resent"), "it sent everything again", since=mark)
        self.observed.resent, self.observed.changed = line.fields["resent"], line.fields["changed"]
        self.stage.narrate(f"It resends them, and {self.observed.changed} are posted twice: settlement is idempotent.")
        if self.phone_at is not None:
            self._phone_route.switch_to(
                (await gateway.expect(event("phones"), "it is serving the page for phones")).fields["port"]
            )
            await gateway.expect(event("arrived"), "it received the phone's entries")
            self.stage.narrate("The phone reaches the gateway and learns that its sales are settled.")

    async def _power_cut(self, bar: str, wristband: DemoWristband, price: int) -> None:
        """Kill a reader during a wristband write, restart it and present the same wristband again."""
        reader = self.readers[bar]
        async with self._present(bar, wristband.image, "--block-ms", str(SLOW_BLOCK_MS)) as chip:
            await reader.send_line(f"sale {price / 100:.2f}")
            await chip.expect(event("programming"), "it is being written")
            await reader.kill()
        self.stage.screen(bar, "killed in the middle of a tap", "red")
        await self._start_reader(self.event.readers[bar])
        await self._present_again(bar, wristband.image)
        self.stage.narrate(f"{bar} is killed during a tap, restarts, and charges {format_money(price)} once.")

    async def _present_again(self, bar: str, image: Path) -> None:
        reader = self.readers[bar]
        async with self._present(bar, image):
            line = await reader.expect(lambda line: line.event in ("green", "red"), "the tap ended")
        if line.event != "green":
            raise DemoFailed(f"{bar} did not finish the interrupted tap: {line.fields.get('staff')}")
        if line.fields["already"]:
            await reader.send_line("served")

    async def _wait_until_forwarded(self, gateway: ChildProcess) -> None:
        with trio.fail_after(60):
            while True:
                mark = await gateway.send_line("status")
                status = await gateway.expect(event("status"), "it has a status", since=mark)
                if status.fields["remaining"] == 0 and status.fields["reached"]:
                    return
                await trio.sleep(0.2)

    # -- Tapping ---------------------------------------------------------------------------------------------------

    async def tap(self, bar: str, image: Path, order: str, amount_minor: int) -> OutputLine:
        """Enter an order and pay it with a wristband. Raises :class:`DemoFailed` unless it is approved."""
        line = await self.try_tap(bar, image, order, amount_minor)
        if line.event != "green":
            raise DemoFailed(
                f"{order} of {format_money(amount_minor)} at {bar} was declined: {line.fields.get('staff')}"
            )
        return line

    async def try_tap(self, bar: str, image: Path, order: str, amount_minor: int) -> OutputLine:
        reader = self.readers[bar]
        async with self._present(bar, image):
            mark = await reader.send_line(f"{order} {amount_minor / 100:.2f}")
            return await reader.expect(lambda line: line.event in ("green", "red"), "the tap ended", since=mark)

    def _present(self, bar: str, image: Path, *options: str) -> AbstractAsyncContextManager[ChildProcess]:
        return present_wristband(self.children, self.event.readers[bar].port, image, *options)


async def read_ledger(event: DemoEvent) -> dict[str, Any]:
    ledger: dict[str, Any] = json.loads(await run("settlement", "show", "--dir", str(event.settlement), "--json"))
    return ledger
