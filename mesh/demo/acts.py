"""The script of the clone demo. Each act waits for its expected events, or raises :class:`DemoFailed`.

The final figures come from the devices' databases (:mod:`mesh.demo.figures`), not from this script.
"""

from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

import trio

from mesh.core.kinds import Role
from mesh.demo.event import ANY_PORT, LOOPBACK, NORTH, SOUTH, Device, create_event, format_money
from mesh.demo.launcher import CANNOT_SAVE, SEPARATE_ZONES, Launcher, antenna_option
from mesh.demo.phone import PHONE_S_MAX, browse, find_browser
from mesh.demo.processes import DemoFailed, OutputLine, event, run, run_json, waiting_for
from mesh.demo.relay import Route, listen
from mesh.demo.stage import Stage
from mesh.payments.service.night import read_night
from mesh.web.qr import qr_text

DEVICES: Final = {
    "Till": Device(Role.TILL, NORTH),
    "Bar A": Device(Role.READER, NORTH),
    "Bar B": Device(Role.READER, NORTH),
    "Bar C": Device(Role.READER, SOUTH),
    "Bar D": Device(Role.READER, SOUTH),
    "Courier": Device(Role.COURIER, NORTH),
    "Gateway": Device(Role.GATEWAY, NORTH),
    "Settlement": Device(Role.SETTLEMENT),
}
READERS: Final = tuple(name for name, device in DEVICES.items() if device.role in {Role.TILL, Role.READER})
PRICES_MINOR: Final = (350, 450, 650, 800)
TOP_UPS_MINOR: Final = (3000, 4000, 5000)
CLONE_PRICE_MINOR: Final = (650, 500, 700, 800)
"""Prices for the double spend. The default seed selects the first."""
SLOW_BLOCK_MS: Final = 400
"""Slows a wristband write enough to kill the reader in the middle of it."""


class Guest(NamedTuple):
    wristband: Path
    serial: str
    top_up_minor: int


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


class CloneDemo:
    """The demo's running processes, with one public method per act. Serial numbers and amounts derive from `seed`.

    `phone_at` is the local address for a phone, if one carries the logs. On loopback, a browser stands in.
    """

    def __init__(self, launcher: Launcher, stage: Stage, seed: int, phone_at: str | None, *, keyed: bool) -> None:
        self.launcher, self.stage, self.phone_at, self.keyed = launcher, stage, phone_at, keyed
        self.observed = DemoObservations()
        rng, site = Random(seed), launcher.site
        self._guests = [
            Guest(site / f"band-{number}.json", rng.randbytes(8).hex(), rng.choice(TOP_UPS_MINOR))
            for number in range(1, 5)
        ]
        self.prices_minor = [rng.choice(PRICES_MINOR) for _ in range(6)][1:]
        """The ordinary sales that are still to come. Skipping one draw keeps each seed's published amounts."""
        self.original, self.clone = self._guests[0].wristband, site / "band-1-copy.json"
        self.clone_price_minor = CLONE_PRICE_MINOR[(seed - 1) % len(CLONE_PRICE_MINOR)]
        self._children, self._phone_route = launcher.children, Route()
        self._phone_options = () if phone_at is None else ("--phones", ANY_PORT)

    async def set_up(self) -> None:
        self.stage.act("0. The office creates the event")
        await create_event(self.launcher.site, DEVICES, keyed=self.keyed)
        self.stage.narrate("Each device generates its own keys and receives a certificate.")
        if self.keyed:
            self.stage.narrate("Keyed wristbands are on: the till writes the event's keys to each at its first top-up.")

    async def open_bars(self) -> None:
        """Start four bars and a top-up station in two zones, top up the wristbands and make a few sales."""
        self.stage.act("1. Four bars sell in two disconnected zones, without a server")
        async with trio.open_nursery() as nursery:
            for name in READERS:
                nursery.start_soon(self._start_reader, name)
        for name in READERS:
            for other in _readers_in(DEVICES[name].zone):
                if other != name:
                    await self._children[name].expect("met", to=f"connect to {other}", peer=other)
        self.stage.narrate("North: Till, Bar A and Bar B sync with each other. South: Bar C and Bar D.")
        for guest in self._guests:
            chip = ("--chip", "ntag424") if self.keyed else ("--serial", guest.serial)
            await self.tap("Till", guest.wristband, "topup", guest.top_up_minor, *chip)
        topped_up = format_money(sum(guest.top_up_minor for guest in self._guests))
        self.stage.narrate(f"The till tops up {len(self._guests)} wristbands with {topped_up} in total.")
        for number, bar in enumerate(("Bar B", "Bar C", "Bar D"), start=2):
            price = self.prices_minor.pop(0)
            await self.tap(bar, self._guests[number - 1].wristband, "sale", price)
            self.stage.narrate(f"{bar} approves {format_money(price)} from wristband {number}.")

    async def _start_reader(self, name: str) -> None:
        await self.launcher.start_device(name, SEPARATE_ZONES, antenna_option(name), *self._phone_options)

    async def clone_spends(self) -> None:
        """Clone a wristband, then spend the original at Bar A and the clone at Bar C in the other zone."""
        self.stage.act("2. A wristband is cloned")
        await run("wristband", "clone", self.original, self.clone)
        await self.tap("Bar A", self.original, "sale", self.clone_price_minor)
        await self.tap("Bar C", self.clone, "sale", self.clone_price_minor)
        self.observed.clone_tap_green = True
        price = format_money(self.clone_price_minor)
        self.stage.narrate(f"The original pays {price} at Bar A, and the clone {price} at Bar C.")
        self.stage.narrate("Both are approved: neither zone has the other's logs yet.")

    async def courier_walks(self) -> None:
        """Carry the logs south and back with a courier, so that both bars detect the double spend."""
        self.stage.act("3. A courier carries the logs between the zones")
        await self.launcher.start_device("Courier", SEPARATE_ZONES)
        await self.launcher.wait_until_synced("Courier", _readers_in(NORTH))
        self.stage.narrate("The courier copies the north's logs and walks south.")
        await self._walk_to("Bar C")
        await self._report_backlog("Bar C", NORTH)
        self.stage.narrate("The courier walks back north with the proof.")
        await self._walk_to("Bar A")

    async def _walk_to(self, bar: str) -> None:
        """Move the courier, and wait until `bar` reports the double spend."""
        zone = DEVICES[bar].zone
        marks = {name: len(self._children[name].output) for name in _readers_in(zone)}
        since = await self._children["Courier"].send_line(f"walk {zone}")
        await self.launcher.wait_until_synced("Courier", marks, since)
        # Measure from the courier's first contact with any reader in the zone, which gossips to the rest.
        met = [
            await self._children[name].expect("met", to="connect to the courier", peer="Courier", since=mark)
            for name, mark in marks.items()
        ]
        self.observed.contact_at[bar] = min(line.at for line in met)
        await self._report_double_spend(bar, marks[bar])

    async def _report_double_spend(self, bar: str, since: int) -> None:
        detection = await self._children[bar].expect("conflict", to="detect the double spend", since=since)
        self.observed.detected_at[bar] = detection.at
        readers = " and ".join(sorted(tap["reader"] for tap in detection.fields["taps"]))
        self.stage.narrate(f"{bar} detects a DOUBLE SPEND, with signed taps from {readers}.")

    async def _report_backlog(self, bar: str, zone: str) -> None:
        """Show the reason for the return trip, from the night report of `bar`."""
        report = await trio.to_thread.run_sync(read_night, self.launcher.directory(bar))
        if not any(backlog.zone == zone for backlog in report.backlogs):
            raise DemoFailed(f"{bar} did not warn that the {zone} has not received the wristband block")
        self.stage.narrate(f"{bar} blocks the wristband, and warns that the {zone} has not confirmed it.")

    async def phone_walks(self) -> None:
        """Like :meth:`courier_walks`, but a phone's browser carries the logs as encrypted chunks."""
        assert self.phone_at is not None
        self.stage.act("3. A phone carries the logs between the zones")
        await self._move_phone_to("Bar A")
        nursery = self.launcher.group.nursery
        address = f"http://{self.phone_at}:{await listen(nursery, self._phone_route.forward, self.phone_at)}/"
        if self.phone_at == LOOPBACK or not await self._wait_for_phone(address):
            self.stage.narrate("A local browser stands in for the phone.")
            nursery.start_soon(browse, find_browser(), address, self.launcher.site / "browser")
        await self._children["Bar A"].expect("carried", to="sync with the phone")
        self.stage.narrate("The phone copies the north's logs and moves south.")
        await self._carry_to("Bar C")
        await self._children["Bar C"].expect("carried", to="sync with the phone")
        await self._report_backlog("Bar C", NORTH)
        self.stage.narrate("The phone moves back north with the proof.")
        await self._carry_to("Bar A")

    async def _wait_for_phone(self, address: str) -> bool:
        """Show the courier page's QR code. Return False if no phone syncs in time."""
        self.stage.code(qr_text(address))
        self.stage.narrate(f"Scan this with a phone on this network, and keep the page open: {address}")
        synced = None
        with trio.move_on_after(PHONE_S_MAX):
            synced = await self._children["Bar A"].wait_for(event("carried"))
        self.stage.code("")
        return synced is not None

    async def _move_phone_to(self, name: str) -> None:
        listening = await self._children[name].expect("phones", to="listen for phones")
        self._phone_route.switch_to(listening.fields["port"])

    async def _carry_to(self, bar: str) -> None:
        mark = len(self._children[bar].output)
        await self._move_phone_to(bar)
        self.observed.contact_at[bar] = trio.current_time()
        await self._report_double_spend(bar, mark)

    async def third_bar(self) -> None:
        """Try the clone at a third bar, still without a gateway. It is declined only if the logs were carried there."""
        self.stage.act("4. The clone tries a third bar")
        line = await self.try_tap("Bar D", self.clone, "sale", self.clone_price_minor)
        if line.event == "green":
            self.observed.third_tap_green = True
            self.stage.narrate("APPROVED at Bar D: no courier has brought it the north's logs.")
        else:
            self.observed.declined_after_proof = line.fields.get("reason") == "held"
            self.stage.narrate("DECLINED at Bar D, still offline: the wristband is blocked.")

    async def kill_and_settle(self) -> None:
        """Crash and restart a reader during a tap, then forward all logs twice to show idempotent settlement."""
        self.stage.act("5. A reader crashes, then the gateway comes online")
        await self._power_cut("Bar B", self._guests[1].wristband, self.prices_minor.pop(0))
        upstream = (await self.launcher.start_device("Settlement"))["address"]
        await self.launcher.start_device("Gateway", "--upstream", upstream, *self._phone_options)
        await self.launcher.wait_until_synced("Gateway", READERS)
        await self._wait_until_forwarded()
        ledger = self.observed.ledger_before_resend = await self.read_ledger()
        self.stage.narrate(f"The gateway forwards {ledger['entries']} log entries to the ledger.")
        line = await self._children["Gateway"].ask("resend", "resent", to="resend the logs")
        self.observed.resent, self.observed.changed = line.fields["resent"], line.fields["changed"]
        self.stage.narrate(f"It resends them, and {self.observed.changed} are posted twice: settlement is idempotent.")
        if self.phone_at is not None:
            await self._move_phone_to("Gateway")
            await self._children["Gateway"].expect("arrived", to="sync with the phone")
            self.stage.narrate("The phone reaches the gateway and learns that its sales are settled.")

    async def _power_cut(self, bar: str, wristband: Path, price: int) -> None:
        """Kill a reader during a wristband write, restart it and present the same wristband again."""
        async with self.launcher.present(bar, wristband, "--block-ms", str(SLOW_BLOCK_MS)) as chip:
            await self._children[bar].send_line(f"sale {price / 100:.2f}")
            await chip.expect("programming", to="be charged")
            await self._children[bar].kill()
        self.stage.screen(bar, "killed in the middle of a tap", "red")
        await self._start_reader(bar)
        async with self.launcher.present(bar, wristband):
            line = await self._children[bar].expect("green", "red", to="finish the interrupted tap")
        if CANNOT_SAVE(line):
            line = await self.try_tap(bar, wristband, "sale", price)
        if line.event != "green":
            raise DemoFailed(f"{bar} did not finish the interrupted tap: {line.fields.get('staff')}")
        if line.fields["already"]:
            await self._children[bar].send_line("served")
        self.stage.narrate(f"{bar} is killed during a tap, restarts, and charges {format_money(price)} once.")

    async def _wait_until_forwarded(self) -> None:
        async with waiting_for("the gateway to forward the logs to the ledger"):
            while True:
                status = await self._children["Gateway"].ask("status", "status", to="report its status")
                if status.fields["remaining"] == 0 and status.fields["reached"]:
                    return
                await trio.sleep(0.2)

    async def read_ledger(self) -> dict[str, Any]:
        ledger: dict[str, Any] = await run_json("settlement", "show", "--dir", self.launcher.directory("Settlement"))
        return ledger

    async def tap(self, bar: str, wristband: Path, order: str, minor: int, *options: str) -> None:
        """Like :meth:`try_tap`, but raise :class:`DemoFailed` unless the payment is approved."""
        line = await self.try_tap(bar, wristband, order, minor, *options)
        if line.event != "green":
            raise DemoFailed(f"{order} of {format_money(minor)} at {bar} was declined: {line.fields.get('staff')}")

    async def try_tap(self, bar: str, wristband: Path, order: str, minor: int, *options: str) -> OutputLine:
        """Enter an order, pay it with a wristband and return the verdict. `options` are for `wristband run`."""
        reader = self._children[bar]
        async with waiting_for(f"{bar} to take a payment", reader.complaints):
            while True:
                async with self.launcher.present(bar, wristband, *options):
                    line = await reader.ask(f"{order} {minor / 100:.2f}", "green", "red", to="finish a tap")
                if not CANNOT_SAVE(line):
                    return line


def _readers_in(zone: str) -> list[str]:
    return [name for name in READERS if DEVICES[name].zone == zone]
