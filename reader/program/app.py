"""Reader startup, wiring and shutdown. Payment decisions are made in :mod:`reader.tap`, not here."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.core.log_flags import LogFlag
from mesh.errors import LocalError
from mesh.messages import _
from mesh.office.location import is_stall_directory
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.running.device import Device, open_device
from mesh.payments.running.rules_version import announce_rules_version
from mesh.payments.running.sealed_keys import MISSING_KEY_ALERT
from mesh.payments.service.catch_up import CatchUpReporter
from mesh.payments.service.notice_text import author_name
from mesh.payments.service.program import Program
from mesh.payments.views.config.seller import missing_seller_warning
from mesh.shell.net.network import Endpoint
from mesh.shell.system.alerts import Alert
from mesh.shell.system.garbage_collector import GcPauseTimer
from mesh.shell.system.output import Output
from mesh.values import replace
from reader.chips.profile import Antenna
from reader.display.translation import ENGLISH, Translator
from reader.payments.abilities import Abilities
from reader.program.closing import announce_closing, announce_lost_entries, announce_opening, enter_bar
from reader.program.disk_check import monitor_disk
from reader.program.equipment import Equipment, EquipmentOptions, open_equipment
from reader.program.journal import DeviceJournal, open_journal
from reader.program.language import follow_language
from reader.program.metrics import collect_register
from reader.program.night import NightKeeper, resume_night
from reader.program.requirements import require_selling_role
from reader.program.stale_orders import report_stale_orders
from reader.program.tap_loop import TapLoop
from reader.program.telemetry import publish_latency
from reader.program.warm_up import WarmUpResult, warm
from reader.register.access_codes import guest_link_panel
from reader.register.allowances import answer_notices
from reader.register.fiscal_deadline import FiscalDeadline
from reader.register.old_rules import follow_rules, rules_obstacle
from reader.register.recovery import open_recovery
from reader.register.reply import notice_reply
from reader.register.revocation import REVOKED, disarm_when_revoked
from reader.screen.command_parser import normalise_command
from reader.screen.dates import StatementTimes
from reader.screen.displays import DisplayGroup, LineDisplay
from reader.screen.help import checkout_help, register_help
from reader.screen.live import LiveScreen
from reader.screen.night_commands import NightCommands, closing_obstacle
from reader.screen.page_info import PageInfo
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.screen.staff_input import StaffInput
from reader.screen.tablets import open_tablets
from reader.screen.touch_queue import TouchQueue
from reader.tap.commands import Command
from reader.tap.latency_recorder import LatencyRecorder
from reader.tap.machine import TapState
from reader.tap.ports import ReaderIdentity
from reader.tap.venue_views import VenueViews

COMMANDS_WAITING_MAX: Final = 16
FIRST_STATE_BYTES: Final = 5
"""The size of the random number of the screens' first state, well within `SCREEN_NUMBER_DIGITS_MAX`."""
ACKNOWLEDGEMENT_POLL_S: Final = 0.25
SHUTDOWN_SYNC_S_MAX: Final = 5.0
SHUTDOWN_POLL_S: Final = 0.05


def identity_of(device: Device) -> ReaderIdentity:
    return ReaderIdentity(device.certificate, device.identity.signer, device.trust)


@dataclass(frozen=True, slots=True)
class ScreenOptions:
    """Displays to run in addition to the line output on standard output."""

    page_port: int | None = None
    """Loopback port of the web page. 0 picks a free port, and None disables the page."""
    tablets: Endpoint | None = None
    """Local address on which to serve tablets."""
    fills_terminal: bool = False
    opened: Callable[[str], None] = lambda address: None
    """Called with the page's URL once the server is listening."""
    texts: Translator = ENGLISH
    """Translates pages, receipts and reports. Standard output is always English."""


async def serve(
    program: Program,
    radio: Antenna,
    screens: ScreenOptions,
    equipment: EquipmentOptions,
    stale_orders: Sequence[str],
    *,
    is_antenna_optional: Callable[[], bool] = lambda: False,
) -> None:
    """Process orders and taps until the reader is told to quit, then log the shutdown."""
    device = program.device
    clock = trio.lowlevel.current_clock()  # Taps are decided in another thread.
    venue = VenueViews(
        device.views,
        partial(author_name, device),
        device.surroundings.monotonic_us,
        lambda: _is_linked(program) or device.site.has_phone(clock.current_time()),
        is_metered=program.options.metered,
        is_stall=is_stall_directory(device.identity.directory),
        connection=lambda: device.site.connection,
    )
    device.heard = venue.on_batch_received
    device.site.on_connected = venue.on_connected
    features = LogFlag.RECORDS_PRINTS | LogFlag.RECORDS_GIVEAWAYS
    await device.with_pen(lambda writer: device.nonces.flag_money_logs(features))
    await resume_night(device)
    await announce_rules_version(device)
    await announce_lost_entries(device)
    await announce_opening(device)
    await enter_bar(device)
    report_missing_keys(device)
    journal = await open_journal(device)
    fiscal = FiscalDeadline(device, lambda: journal.receipt)
    await fiscal.open()
    device.fiscal = fiscal.status
    device.faults.add_source(fiscal.faults)
    send, receive = trio.open_memory_channel[Command](COMMANDS_WAITING_MAX)
    attached = await open_equipment(device, lambda: venue.currency, send, equipment)
    attached.register.set_translator(screens.texts)
    app = _ReaderApp(program, radio, venue, journal, fiscal, attached, send)
    recovery = await open_recovery(device, journal.receipt)
    app.tap_loop.follow(recovery)
    app.tap_loop.keeps_field = equipment.keeps_field
    app.tap_loop.antenna_monitor.is_optional = is_antenna_optional
    with app.gc_pauses:
        async with trio.open_nursery() as nursery:
            await app.start_screens(nursery, screens)
            app.start_background_tasks(nursery)
            nursery.start_soon(recovery.run, attached.register.drawer, app.displays.show_reply)
            nursery.start_soon(partial(app.tap_loop.run, receive, has_antenna=equipment.takes_wristbands))
            nursery.start_soon(disarm_when_revoked, device, send)
            report_stale_orders(stale_orders, app.displays.show_rejection, device.alerts)
            _report_missing_seller(program)
            await app.read_console(is_full_screen=screens.fills_terminal)
            nursery.cancel_scope.cancel()
    await _shut_down(program, app.tap_loop.machine)


class _ReaderApp:
    """Connects the tap loop to the displays, staff input and equipment."""

    def __init__(
        self,
        program: Program,
        radio: Antenna,
        venue: VenueViews,
        journal: DeviceJournal,
        fiscal: FiscalDeadline,
        equipment: Equipment,
        commands: trio.MemorySendChannel[Command],
    ) -> None:
        self._program, self._journal, self._fiscal, self._equipment = program, journal, fiscal, equipment
        device, runtime, identity = program.device, program.device.surroundings, identity_of(program.device)
        self._identity, self._venue = identity, venue
        self.gc_pauses = GcPauseTimer()
        recorder = LatencyRecorder(runtime.monotonic_us, lambda: self.gc_pauses.total_us)
        self._console = LineDisplay(program, venue, self._abilities)
        self._catch_up = CatchUpReporter(device, program.output)
        self._live = LiveScreen(
            machine=lambda: self.tap_loop.machine,
            currency=lambda: venue.currency,
            abilities=self._abilities,
            now_us=runtime.monotonic_us,
            painted=self._on_painted,
            obstacle=self._obstacle,
            backlog=lambda: self._catch_up.backlog,
            night=lambda: self._night_commands.status(runtime.unix_ms()),
            first_number=int.from_bytes(runtime.random_bytes(FIRST_STATE_BYTES)),
        )
        self._live.follow_up = lambda result: guest_link_panel(device, result)
        self._statement_times = StatementTimes(device, self._live)
        printers = [] if equipment.printing is None else [equipment.printing]
        observers = [self._statement_times.on_screen, *(printer.on_screen for printer in printers)]
        self.displays = DisplayGroup(self._console, self._live, observers=observers)
        self.tap_loop: TapLoop = TapLoop(
            radio,
            journal,
            venue,
            identity,
            self.displays,
            runtime,
            ask_card_terminal=equipment.card_terminal.submit,
            recorder=recorder,
            precedence=device.precedence,
        )
        self.tap_loop.until_painted = self._live.wait_painted
        self.tap_loop.on_read = equipment.register.sightings.add
        self.tap_loop.restore_unverified(equipment.register.sightings.unverified_slots())
        register = equipment.register
        self._night = NightKeeper(
            device,
            lambda: self.tap_loop.machine.open_intents,
            lambda: register.drawer.state.is_open,
            on_change=self._live.refresh,
            on_closed_by_office=register.cashiers.sign_out_all,
            end_shift=register.end_shift,
        )
        self.tap_loop.around_late_credit = self._night.staying_closed
        self._night_commands: NightCommands = NightCommands(
            self._night, register, lambda: self.tap_loop.machine, is_stall=program.options.program == "stall"
        )
        self._input = StaffInput(
            device, register, self._console, self._live, commands, self._abilities, fiscal, self._night_commands
        )
        for printer in printers:
            printer.on_error, printer.on_report_error = self.displays.show_rejection, self._input.show_reply

    def _abilities(self) -> Abilities:
        antenna = self.tap_loop.antenna_monitor
        abilities = self._equipment.abilities(self._identity.roles, self._venue, is_antenna_lost=antenna.is_alarm)
        has_antenna = abilities.has_antenna and antenna.problem is None
        return replace(abilities, has_antenna=has_antenna, torn_intents=lambda: self.tap_loop.machine.torn_intents)

    def _on_antenna_changed(self, problem: str | None) -> None:
        if problem is None:
            text = _("The NFC reader is ready.")
            self.displays.show_reply(notice_reply("nfc_restored", _("NOTICE"), text))
        else:
            if self.tap_loop.antenna_monitor.is_alarm:
                line = f"WARNING: {problem}. Other payments still work, and wristbands resume automatically."
            else:
                line = f"NOTICE: {problem}. Until then, this register takes other payments."
            self._program.emit("nfc_lost", line, reason=problem)
            self._live.refresh()

    def _help_rows(self) -> list[str]:
        abilities, views = self._abilities(), self._program.device.views
        return checkout_help(abilities) + register_help(
            abilities,
            has_prices=views.catalogue.current() is not None,
            has_staff=views.staff.requires_sign_in(),
            has_printer=self._equipment.printing is not None,
        )

    def _obstacle(self) -> str | None:
        """Return why the register takes no new order, or None."""
        if self._program.device.is_revoked:
            return REVOKED
        if obstacle := rules_obstacle(self._program.device):
            return obstacle
        return self._journal.storage.obstacle() or self._journal.quota.order_obstacle() or self._fiscal.obstacle()

    def _on_painted(self, tap_id: bytes, at_us: int) -> None:
        self.tap_loop.recorder.mark_painted(tap_id, at_us)
        self._console.on_painted(tap_id, at_us)

    async def start_screens(self, nursery: trio.Nursery, screens: ScreenOptions) -> None:
        servers: list[PageServer] = []

        def set_translator(translator: Translator) -> None:
            self._equipment.register.set_translator(translator)
            for server in servers:
                server.set_translator(translator)

        if screens.page_port is not None:
            token = trio.lowlevel.current_trio_token()
            self.tap_loop.on_expected = lambda result: token.run_sync_soon(self._live.preview, result)
            touches = TouchQueue(self._live)
            info = PageInfo(
                self._program.device,
                self._equipment.register,
                self._abilities,
                prints=self._equipment.printing is not None,
                courier_by=self._fiscal.courier_by,
                backlog=lambda: self._catch_up.backlog,
            )
            servers += await _open_page_servers(self._program, screens, self._live, touches, info, self._input)
            nursery.start_soon(info.run)
            nursery.start_soon(touches.run, self._input.handle_line)
        if not screens.texts.language:
            await nursery.start(follow_language, self._program.device, set_translator)
        for server in servers:
            nursery.start_soon(server.run)
        if screens.fills_terminal:
            from reader.screen.terminal_view import TerminalView  # noqa: PLC0415 - rich would slow every start

            nursery.start_soon(TerminalView(self._live).run)
            self._program.output.use_stderr = True

    def start_background_tasks(self, nursery: trio.Nursery) -> None:
        device, monitor = self._program.device, self._program.monitor
        monitor.add_check(self._obstacle)
        monitor.add_collector("register", partial(collect_register, self.tap_loop.recorder, self._fiscal))
        for task in (self._statement_times.run, *self._equipment.tasks):
            nursery.start_soon(task)
        nursery.start_soon(self._journal.quota.watch, self.displays.show_rejection)
        antenna = self.tap_loop.antenna_monitor
        device.alerts.add_source(antenna.alerts)
        device.faults.add_source(antenna.faults)
        nursery.start_soon(antenna.run, self._on_antenna_changed)
        nursery.start_soon(self._catch_up.run, self._live.refresh)
        nursery.start_soon(publish_latency, self.tap_loop.recorder, device)
        displays = self.displays.show_reply, self._console.show_reply
        nursery.start_soon(self._night.list_torn_credits)
        nursery.start_soon(self._night.follow, *displays, lambda: closing_obstacle(self.tap_loop.machine))
        nursery.start_soon(self._night.follow_bar, self._console.show_reply, lambda: self.tap_loop.machine)
        nursery.start_soon(self._input.follow_staff_list)
        nursery.start_soon(follow_rules, device, self.displays.show_reply)
        nursery.start_soon(answer_notices, device)
        nursery.start_soon(verify_acknowledgements, device)
        nursery.start_soon(monitor_disk, self._journal.storage, device, self.displays.show_rejection)
        nursery.start_soon(self._fiscal.run, self.displays.show_reply)
        clock = self._equipment.register.clock
        nursery.start_soon(
            clock.run, self.displays.show_reply, lambda text: self._program.emit("clock", text, text=text)
        )

    async def read_console(self, *, is_full_screen: bool) -> None:
        """Handle typed commands until `quit` or shutdown. The full-screen view has room for short replies only."""
        async for line in self._program.typed:
            match normalise_command(line):
                case "quit":
                    return
                case "status" if is_full_screen:
                    self._live.show_rejection("Run 'tapmesh status' in another terminal")
                case "status":
                    await self._console.show_status(self.tap_loop.machine)
                    if (problem := self.tap_loop.antenna_monitor.problem) is not None:
                        self._on_antenna_changed(problem)
                case "help" | "?" if is_full_screen:
                    self._live.show_rejection(", ".join(checkout_help(self._abilities())))
                case "help" | "?":
                    self._console.show_help(self._help_rows(), self.tap_loop.machine)
                case _:
                    await self._input.handle_line(line)


def report_missing_keys(device: Device) -> None:
    """Warn of missing wristband keys. Faults are polled, which also decrypts new keys before a tap needs them."""
    keyring = device.chip_keyring
    device.alerts.add_source(lambda: [MISSING_KEY_ALERT] if keyring.missing() else [])
    device.faults.add_source(lambda: [Fault(FaultCode.KEY_MISSING)] if keyring.missing() else [])


def _report_missing_seller(program: Program) -> None:
    """Warn if receipts lack required seller details: on the console now, and in `tapmesh status` while they do."""

    def alerts() -> list[Alert]:
        warning = missing_seller_warning(program.device.venue.document())
        return [] if warning is None else [Alert("seller", str(warning))]

    program.device.alerts.add_source(alerts)
    for alert in alerts():
        program.emit("note", f"WARNING: {alert.text}", text=alert.text)


def _is_linked(program: Program) -> bool:
    """Return True if the reader is connected to a peer or directly to a settlement service."""
    return bool(program.network.links) or any(uplink.reached for uplink in program.device.uplinks)


async def _open_page_servers(
    program: Program, screens: ScreenOptions, live: LiveScreen, touches: TouchQueue, info: PageInfo, staff: StaffInput
) -> list[PageServer]:
    """Create the server for the local screen and, if enabled, the server for tablets."""
    assert screens.page_port is not None, "a page port is required"
    directory, servers = program.device.identity.directory, list[PageServer]()
    tablets = None
    if screens.tablets is not None:
        tablets = await open_tablets(
            directory, screens.tablets, program.device.certificate.name, program.network.report
        )
        servers.append(PageServer(live, touches, tablets, info, texts=screens.texts))
        tablets.on_unpaired, tablets.forget = servers[0].disconnect_tablet, staff.forget_tablet
    endpoint = await open_loopback_endpoint(directory, screens.page_port)
    live.payments.restore(await info.load_recent_sales())
    program.emit("screen", f"SCREEN {endpoint.address}", address=endpoint.address, port=endpoint.port)
    screens.opened(endpoint.address)
    return [*servers, PageServer(live, touches, endpoint, info, tablets, screens.texts)]


async def _shut_down(program: Program, machine: TapState) -> None:
    """Log the shutdown, then wait briefly for this reader's last entries to be replicated and forwarded."""
    await announce_closing(program.device, machine.open_intents)
    node = program.device.node
    with trio.move_on_after(SHUTDOWN_SYNC_S_MAX):
        while True:
            is_replicated = all(log.kept_by_one == log.head_seq for log in node.own_replicas())
            is_forwarding = any(uplink.reached and uplink.remaining() for uplink in program.device.uplinks)
            if (is_replicated or not program.network.links) and not is_forwarding:
                return
            await trio.sleep(SHUTDOWN_POLL_S)


async def check_readiness(directory: Path, radio: Antenna, output: Output) -> None:
    """Run the warm-up for `tapmesh reader warm`. Raises `LocalError` if it finds a problem."""
    try:
        async with open_device(directory) as device:
            result = await warm_up(device, output, radio=radio)
    finally:
        radio.close()
    if result.obstacle is not None:
        raise LocalError(f"{result.obstacle}. Nothing was charged: this was a dry run")


async def warm_up(device: Device, output: Output, *, radio: Antenna | None) -> WarmUpResult:
    """Run the warm-up and report its result. Raises `LocalError` if the device has no selling role."""
    require_selling_role(device.certificate)
    # Use a throwaway VenueViews so that the dry-run taps leave no state behind.
    venue = VenueViews(device.views, partial(author_name, device))
    result = await warm(device, venue, identity_of(device), radio)
    verdict = "WARM" if result.obstacle is None else f"NOT READY TO SELL, {result.obstacle}"
    steps = "".join(f"\n  {step.name}: {step.found} [{step.ms:.0f} ms]" for step in result.steps)
    output.emit(
        "warm",
        f"{verdict}{steps}",
        ms=round(result.ms, 3),
        steps=[{"name": step.name, "found": step.found, "ms": round(step.ms, 3)} for step in result.steps],
        obstacle=result.obstacle,
    )
    return result


async def verify_acknowledgements(device: Device) -> None:
    """Verify settlement acknowledgements between taps, one signature at a time, so that no tap has to wait for it.

    While a backlog is arriving, most of them would be superseded a moment later, so they are verified slowly.
    """
    while True:
        await device.precedence.yield_to_tap()
        with device.views.changing:
            busy = device.views.receipts.verify_next()
        backlog = device.node.backlog(trio.current_time())
        is_receiving = backlog is not None and not backlog.is_stalled
        await trio.sleep(0 if busy and not is_receiving else ACKNOWLEDGEMENT_POLL_S)
