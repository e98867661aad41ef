"""A reader: the device, its mesh, its antenna and its staff, wired together. Nothing is decided here."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, Literal

import trio

from mesh.core.kinds import SELLING, Operation, Role
from mesh.entries.tap_validation import REQUIRED_ROLE
from mesh.errors import LocalError
from mesh.shell.devices.device import Device, open_device
from mesh.shell.devices.rules_version import announce_rules_version
from mesh.shell.net.network import Endpoint
from mesh.shell.service.notice_text import author_name
from mesh.shell.service.program import Program
from mesh.shell.system.garbage_collector import GcPauseTimer
from mesh.shell.system.output import Output
from reader.chips.profile import Antenna
from reader.display.panel_parts import Choice
from reader.display.translation import ENGLISH, Translator
from reader.program.disk_check import monitor_disk
from reader.program.equipment import open_equipment
from reader.program.journal import open_journal
from reader.program.shutdown import announce_closing, announce_opening
from reader.program.stale_orders import report_stale_orders
from reader.program.tap_loop import TapLoop
from reader.program.telemetry import publish_latency
from reader.program.warm_up import WarmUpResult, warm
from reader.register.fiscal_deadline import FiscalDeadline
from reader.screen.command_parser import help_rows, normalise_command
from reader.screen.dates import StatementTimes
from reader.screen.displays import DisplayGroup, LineDisplay, TouchQueue
from reader.screen.live import LiveScreen
from reader.screen.page_info import PageInfo
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.screen.staff_input import StaffInput
from reader.screen.tablets import open_tablets
from reader.screen.terminal_view import TerminalView
from reader.tap.commands import Command
from reader.tap.latency_recorder import LatencyRecorder
from reader.tap.machine import TapState
from reader.tap.ports import ReaderIdentity
from reader.tap.venue_views import VenueViews

COMMANDS_WAITING_MAX: Final = 16
ACKNOWLEDGEMENT_POLL_S: Final = 0.25
SHUTDOWN_SYNC_S_MAX: Final = 5.0
"""A reader that is closed waits at most so long for a linked device that keeps what it said last."""
SHUTDOWN_POLL_S: Final = 0.05


class NotReadyToSell(LocalError):
    """The device was looked through before doors, and something stands in its way."""


def identity_of(device: Device) -> ReaderIdentity:
    """What its counter seals with, and what it may sell."""
    return ReaderIdentity(device.certificate, device.identity.signer, device.trust)


@dataclass(frozen=True, slots=True)
class ScreenOptions:
    """What shows the taps, besides the lines on standard output."""

    page_port: int | None = None
    """Of 127.0.0.1; 0 for any that is free."""
    tablets: Endpoint | None = None
    """An address of this machine at which tablets may sell too."""
    fills_terminal: bool = False
    opened: Callable[[str], None] = lambda address: None
    """Told the page's address once it can be opened."""
    texts: Translator = ENGLISH
    """What pages, receipts and reports say; standard output is English."""


@dataclass(frozen=True, slots=True)
class EquipmentOptions:
    """What stands beside the reader at a counter."""

    card_terminal: Endpoint | Literal["by hand"] | None = None
    """Where it is, or that staff type amounts into it."""
    printer: str | None = None
    """HOST:PORT or a device file."""
    takes_wristbands: bool = True


async def serve(
    program: Program,
    radio: Antenna,
    screens: ScreenOptions = ScreenOptions(),
    beside: EquipmentOptions = EquipmentOptions(),
    stale_orders: Sequence[str] = (),
) -> None:
    """The body of `tapmesh reader run`: serve staff and wristbands until `quit`, and sign what is left open then."""
    device = program.device
    now_us, pauses, is_online = device.surroundings.monotonic_us, GcPauseTimer(), partial(_is_online, program)
    venue = VenueViews(device.views, partial(author_name, device), now_us, is_online)
    device.heard = venue.on_batch_received
    identity, lines = identity_of(device), LineDisplay(program, venue)
    await announce_rules_version(device)
    await announce_opening(device)
    journal = await open_journal(device)
    fiscal = FiscalDeadline(device, lambda: journal.receipt)
    await fiscal.open()
    device.fiscal = fiscal.status
    recorder = LatencyRecorder(now_us, lambda: pauses.total_us)

    def painted(tap_id: bytes, at_us: int) -> None:
        recorder.mark_painted(tap_id, at_us)
        lines.on_painted(tap_id, at_us)

    send, receive = trio.open_memory_channel[Command](COMMANDS_WAITING_MAX)
    counter = await open_equipment(device, lambda: venue.currency, send, beside.card_terminal, beside.printer)
    counter.register.translate = screens.texts.translate
    live = LiveScreen(
        machine=lambda: terminal.machine,
        currency=lambda: venue.currency,
        sells=lambda: (*allowed_choices(identity.roles), *counter.payment_choices()),
        now_us=now_us,
        painted=painted,
        obstacle=lambda: journal.storage.obstacle() or journal.quota.order_obstacle() or fiscal.obstacle(),
        takes_wristbands=beside.takes_wristbands,
    )
    lines.takes_wristbands = beside.takes_wristbands
    dates = StatementTimes(device, live)
    displays = DisplayGroup(lines, live, dates, *([] if counter.printing is None else [counter.printing]))
    if counter.printing is not None:
        counter.printing.on_error = displays.show_rejection
    terminal = TapLoop(
        radio, journal, venue, identity, displays, device.surroundings, recorder=recorder, precedence=device.precedence
    )
    terminal.until_painted, terminal.ask_card_terminal = live.wait_painted, counter.ask_card_terminal
    touches, orders = (
        TouchQueue(displays),
        StaffInput(device, counter.register, lines, displays, send, counter.payment_choices, fiscal),
    )
    with pauses:
        async with trio.open_nursery() as nursery:
            if screens.page_port is not None:
                besides = PageInfo(
                    device,
                    counter.register,
                    is_online,
                    allowed_choices(identity.roles),
                    counter.payment_choices,
                    prints=beside.printer is not None,
                    courier_by=fiscal.courier_by,
                )
                for server in await _pages(program, screens, live, touches, besides):
                    nursery.start_soon(server.run)
                nursery.start_soon(besides.run)
                nursery.start_soon(touches.run, orders.handle_line)
            if screens.fills_terminal:
                view = TerminalView(live)
                program.output.use_stderr = True
                nursery.start_soon(view.run)
            for task in (dates.run, *counter.tasks):
                nursery.start_soon(task)
            nursery.start_soon(journal.quota.watch, displays.show_rejection)
            nursery.start_soon(publish_latency, recorder, device)
            nursery.start_soon(verify_acknowledgements, device)
            nursery.start_soon(monitor_disk, journal.storage, device, displays.show_rejection)
            nursery.start_soon(fiscal.run, displays.show_reply)
            nursery.start_soon(terminal.run, receive)
            report_stale_orders(stale_orders, displays.show_rejection, device.alerts)
            await _take_lines(program, lines, live if screens.fills_terminal else None, terminal, orders, identity)
            nursery.cancel_scope.cancel()
    await _shut_down(program, terminal.machine)


def _is_online(program: Program) -> bool:
    """Whether the reader is linked to a peer, or reaches a settlement service itself."""
    return bool(program.network.links) or any(uplink.reached for uplink in program.device.uplinks)


async def _pages(
    program: Program, screens: ScreenOptions, live: LiveScreen, touches: TouchQueue, besides: PageInfo
) -> list[PageServer]:
    """For the bar's own screen, and for tablets where the operator asked for it."""
    assert screens.page_port is not None, "without a page there is nothing to serve"
    directory, servers = program.device.identity.directory, list[PageServer]()
    tablets = None
    if screens.tablets is not None:
        tablets = await open_tablets(
            directory, screens.tablets, program.device.certificate.name, program.network.report
        )
        servers.append(PageServer(live, touches.put, tablets, besides, texts=screens.texts))
        tablets.on_unpaired = servers[0].disconnect_tablet
    place = await open_loopback_endpoint(directory, screens.page_port)
    await besides.rank_products()
    program.emit("screen", f"SCREEN {place.address}", address=place.address, port=place.port)
    screens.opened(place.address)
    return [*servers, PageServer(live, touches.put, place, besides, tablets, screens.texts)]


async def _take_lines(
    program: Program,
    lines: LineDisplay,
    screen: LiveScreen | None,
    terminal: TapLoop,
    orders: StaffInput,
    identity: ReaderIdentity,
) -> None:
    """What staff type, until `quit` or the end. A `screen` that fills the terminal has no room for long answers."""
    async for line in program.typed:
        match normalise_command(line):
            case "quit":
                return
            case "status" if screen is not None:
                screen.show_rejection("Ask in another terminal: tapmesh status")
            case "status":
                lines.show_status(terminal.machine)
            case "help" | "?" if screen is not None:
                screen.show_rejection(", ".join(help_rows(allowed_choices(identity.roles))))
            case "help" | "?":
                lines.show_help(allowed_choices(identity.roles), terminal.machine)
            case _:
                await orders.handle_line(line)


async def _shut_down(program: Program, machine: TapState) -> None:
    """Say what is left open, and stay until somebody else keeps all that this reader signed."""
    await announce_closing(program.device, machine.open_intents)
    node = program.device.node
    with trio.move_on_after(SHUTDOWN_SYNC_S_MAX):
        while True:
            is_kept = all(log.kept_by_one == log.head_seq for log in node.status(trio.current_time()).own_logs)
            is_forwarding = any(uplink.reached and uplink.remaining() for uplink in program.device.uplinks)
            if (is_kept or not program.network.links) and not is_forwarding:
                return
            await trio.sleep(SHUTDOWN_POLL_S)


async def check_readiness(directory: Path, radio: Antenna, output: Output) -> None:
    """`tapmesh reader warm`: say whether the device could sell now, or raise :class:`NotReadyToSell`."""
    try:
        async with open_device(directory) as device:
            warmth = await warm_up(device, output, radio=radio)
    finally:
        radio.close()
    if warmth.obstacle is not None:
        raise NotReadyToSell(f"{warmth.obstacle}. Nothing was charged: this was a trial")


async def warm_up(device: Device, output: Output, *, radio: Antenna) -> WarmUpResult:
    """Look a reader through before doors, and say so; raises `LocalError` for a device whose sales would not count."""
    if not device.certificate.roles & SELLING:
        raise LocalError(
            f"{device.certificate.name} is enrolled neither as reader nor as till, so nothing it charges would count; "
            f"nothing was started. Use a device that was enrolled for selling"
        )
    # Views of its own: what the dry taps leave in them is gone with them.
    venue = VenueViews(device.views, partial(author_name, device))
    warmth = await warm(device, venue, identity_of(device), radio)
    verdict = "WARM" if warmth.obstacle is None else f"NOT READY TO SELL, {warmth.obstacle}"
    steps = "".join(f"\n  {step.name}: {step.found} [{step.ms:.0f} ms]" for step in warmth.steps)
    output.emit(
        "warm",
        f"{verdict}{steps}",
        ms=round(warmth.ms, 3),
        steps=[{"name": step.name, "found": step.found, "ms": round(step.ms, 3)} for step in warmth.steps],
        obstacle=warmth.obstacle,
    )
    return warmth


async def verify_acknowledgements(device: Device) -> None:
    """Between taps: what a receipt covers must be known before a wristband comes. One signature at a time."""
    while True:
        await device.precedence.yield_to_tap()
        with device.views.changing:
            busy = device.views.receipts.verify_next()
        await trio.sleep(0 if busy else ACKNOWLEDGEMENT_POLL_S)


OPERATION_BY_CHOICE: Final[Mapping[Choice, Operation]] = {
    Choice.SALE: Operation.SALE,
    Choice.TOP_UP: Operation.TOP_UP,
    Choice.REFUND: Operation.REFUND,
    Choice.PAYOUT: Operation.PAYOUT,
    Choice.CORRECT: Operation.REISSUE,
    Choice.ISSUE: Operation.ISSUE,
    Choice.REISSUE: Operation.REISSUE,
}


def allowed_choices(roles: frozenset[Role]) -> tuple[Choice, ...]:
    """What a device with these roles may ring up."""
    return tuple(choice for choice, operation in OPERATION_BY_CHOICE.items() if REQUIRED_ROLE[operation] in roles)
