"""The scaffolding shared by long-running device programs: reader, courier, gateway and plain node.

A command takes its options from :func:`device_options` and hands them to :func:`run_program` with a body::

    @command.command()
    @device_options
    def run(options: ProgramOptions) -> None:
        run_program(options, body)

    async def body(program: Program) -> None:      # runs until it returns, a signal comes, or the disk fails
        async for line in program.typed:
            ...

:func:`run_program` opens the device, starts networking, prints READY and reports notices. SIGTERM and SIGINT close the
input channel, so that the body shuts down as if staff had typed `quit`. Errors propagate, possibly in exception
groups; `tapmesh` (:mod:`mesh.cli`) turns them into messages and an exit code.
"""

import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field, fields
from functools import partial, wraps
from pathlib import Path
from typing import Any, Final

import click
import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Role
from mesh.errors import LocalError
from mesh.limits import UPSTREAM_POLL_S, ZONE_CHARS_MAX
from mesh.payments.device.neighbours import RELEASE_MS
from mesh.payments.formats.ledger_address import LEDGER_ADDRESSES_FILE
from mesh.payments.formatting.labels import roles, roles_text
from mesh.payments.running.device import Device, open_device
from mesh.payments.running.notices import DeviceNotice, ForkDetected, PeerInSync
from mesh.payments.service.bootstrap_import import BOOTSTRAP_SUFFIX, import_bundle_file
from mesh.payments.service.confirmations import run_confirmations
from mesh.payments.service.device_directory import DeviceDirectory
from mesh.payments.service.health import publish_health, watch_free_space
from mesh.payments.service.heartbeats import HeartbeatWriter
from mesh.payments.service.metrics import monitor_device
from mesh.payments.service.night_end import NIGHT_END_SUFFIX, end_night_from_file
from mesh.payments.service.notice_text import emit_notice
from mesh.payments.service.rebuild_events import rebuild_events
from mesh.payments.service.spool import serve_spool
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_socket import StatusSocketError, serve_status
from mesh.payments.service.status_text import TEST_EVENT
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.own_settings import NO_REGISTER, OwnSettings
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, import_entries_file
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.port import open_monitor
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Json, Output
from mesh.shell.system.services import load_service
from mesh.shell.system.standard_input import input_lines
from mesh.shell.system.standard_output import queue_standard_output

RELEASE_YEAR: Final = time.gmtime(RELEASE_MS / 1000).tm_year
"""A clock that shows an earlier year is certainly wrong."""
ENTRY_COUNT_INTERVAL_S: Final = 0.25
SHUTDOWN_GRACE_S: Final = 10.0
EVERY_INTERFACE: Final = "0.0.0.0"
UPSTREAM_HELP: Final = (
    "Forward stored entries to a settlement service, https://HOST:PORT, or to a backend of your own, "
    "json+https://HOST/PATH or postgresql://USER@HOST/DATABASE; repeatable. With the prefix sales+, a backend "
    "receives itemised sales as well as taps; with accounts+, bank payouts and adjustments."
)
ACCESS_POINT: Final = ("192.168.84.1", 80)
"""The courier page's address. It is the same in every zone, so that browsers see a single origin."""
_FORWARDS_BESIDE: Final = frozenset({"reader", "courier"})
"""The programs that do a gateway's work too, if the device has that role."""


class UnknownZone(LocalError):
    """The device's zone is invalid, or is neither configured nor implied by the venue configuration."""


@dataclass(frozen=True, slots=True)
class ProgramOptions:
    """The values of the options that :func:`device_options` defines."""

    directory: Path
    zone: str | None
    listen: Endpoint | None
    peers: tuple[Endpoint, ...]
    mdns: bool
    interface: str | None
    as_json: bool
    until_eof: bool
    phones: Endpoint | None = None
    upstreams: tuple[str, ...] = ()
    network: bool = True
    """False disables listening, discovery and dialling."""
    heartbeats: bool = True
    separate_zones: bool = False
    metrics: Endpoint | None = None
    program: str = "node"
    """The program's name in its metrics. It is not an option: the command replaces it."""
    own_catalogue: Mapping[str, str] | None = None
    """The venue's own translation, for the courier page. It is not an option either."""
    metered: bool = False
    uplink: bool = True
    own_settings: OwnSettings = NO_REGISTER
    """What a register states with its first heartbeat. It is not an option."""

    def settings(self, *, one_shot: bool = False) -> NetworkSettings:
        """Return the network settings. Without --listen, a program keeps a default port, and a command takes any."""
        # A courier in a rehearsal leaves its port behind with its zone.
        is_transient = one_shot or (self.separate_zones and self.program == "courier")
        has_stable_port = self.listen is None and not is_transient
        listen = self.listen or Endpoint(self.interface or EVERY_INTERFACE, 0)
        interfaces = None if self.interface is None else (self.interface,)
        return NetworkSettings(
            listen, self.peers, self.mdns, interfaces, self.separate_zones, has_stable_port, is_transient
        )


class EndpointType(click.ParamType[Endpoint]):
    """The click type for HOST:PORT. Brackets around an IPv6 address are optional."""

    name = "HOST:PORT"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Endpoint:
        if isinstance(value, Endpoint):
            return value
        host, _, port = str(value).rpartition(":")
        if host.startswith("[") and host.endswith("]"):
            host = host[1:-1]
        if not host or "/" in host or not port.isdecimal() or int(port) > 65_535:
            self.fail(
                f"invalid address {value!r}: expected a form such as 192.0.2.7:7400 or [2001:db8::7]:7400", param, ctx
            )
        return Endpoint(host, int(port))


def metrics_option(parameter: str = "metrics") -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Return the decorator for `--metrics`. The name of its parameter selects the key in the settings files."""
    help_text = "Serve /healthz, /readyz and Prometheus /metrics at this address, over plain HTTP [default: off]."
    return click.option("--metrics", parameter, type=EndpointType(), envvar="TAPMESH_METRICS", help=help_text)


def device_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the common options to a click command, which receives them as `options: ProgramOptions`."""
    endpoint = EndpointType()
    directory = DeviceDirectory()
    decorators = (
        click.option("--dir", "directory", type=directory, required=True, help="Device directory."),
        click.option("--zone", help="Zone (bar area) of this device; optional if the venue has only one."),
        click.option(
            "--listen",
            type=endpoint,
            help="Address to listen on [default: the port used last time, or the first free one from 7420].",
        ),
        click.option(
            "--peer", "peers", type=endpoint, multiple=True, help="Also connect to this peer address; repeatable."
        ),
        click.option(
            "--network/--no-network", default=True, help="Connect to other devices of the venue [default: yes]."
        ),
        click.option(
            "--mdns/--no-mdns",
            default=True,
            help="Find other devices by mDNS and at saved or shared addresses [default: yes].",
        ),
        click.option(
            "--separate-zones/--no-separate-zones",
            default=False,
            help="Stay within this device's zone, to rehearse with couriers on one network [default: no].",
        ),
        click.option("--interface", help="Use only the network interface with this IPv4 address."),
        click.option(
            "--phones",
            type=endpoint,
            is_flag=False,
            flag_value=Endpoint(*ACCESS_POINT),
            help=f"Serve the page for staff phones at HOST:PORT [without a value: {ACCESS_POINT[0]}].",
        ),
        click.option("--upstream", "upstreams", multiple=True, help=UPSTREAM_HELP),
        click.option(
            "--uplink/--no-uplink",
            default=True,
            help="Connect to the ledger whenever no other device of this site does [default: yes].",
        ),
        click.option(
            "--metered/--no-metered",
            help="Save mobile data: do not download other sites' sales from the ledger, whether directly or through a "
            "phone. More guests from those sites then need an online check [default: no].",
        ),
        click.option(
            "--heartbeats/--no-heartbeats",
            default=True,
            help="Send heartbeats, so that 'tapmesh night' can tell idle from switched off [default: yes].",
        ),
        metrics_option(),
        click.option("--json", "as_json", is_flag=True, help="Print events as JSON, one object per line."),
        click.option("--until-eof", is_flag=True, help="Exit when standard input closes; for use as a subprocess."),
    )

    @wraps(command)  # Also preserves the command's own click options.
    def collect(**values: Any) -> object:
        names = values.keys() & {option.name for option in fields(ProgramOptions)}
        options = ProgramOptions(**{name: values.pop(name) for name in names})
        return command(options=options, **values)

    for decorator in reversed(decorators):
        decorator(collect)
    return collect


@dataclass(slots=True)
class Program:
    """The context passed to a program's body."""

    device: Device
    network: Network
    output: Output
    options: ProgramOptions
    typed: trio.MemoryReceiveChannel[str]
    """Non-empty lines from standard input. The channel closes on a signal, or at EOF with --until-eof."""
    monitor: Monitor = field(default_factory=Monitor)
    ready: trio.Event = field(default_factory=trio.Event)
    reporting: trio.CancelScope = field(default_factory=trio.CancelScope)
    """Cancel this before closing a part that heartbeats or faults describe, or they would report it as recovered."""

    def emit(self, event: str, text: str | None, /, **fields: Json) -> None:
        self.output.emit(event, text, **fields)

    def emit_ready(self, **fields: Json) -> None:
        """Print the READY line, adding `fields` to its JSON form. Call once."""
        certificate, zone = self.device.certificate, self.device.node.zone
        where = f"port {self.network.port}" if self.options.network else "without a network"
        is_test = self.device.identity.root.is_test
        self.emit(
            "ready",
            f"READY {certificate.name} ({roles_text(certificate)}) in zone {zone}, {where}"
            f"{f'. {TEST_EVENT}' if is_test else ''}",
            name=certificate.name,
            roles=roles(certificate),
            zone=zone,
            port=self.network.port,
            entries=self.device.entries_held,
            test_event=is_test,
            **fields,
        )
        self.ready.set()


ProgramBody = Callable[[Program], Awaitable[None]]
PrepareHook = Callable[[Device, Output], Awaitable[object]]


def run_program(
    options: ProgramOptions,
    body: ProgramBody,
    *,
    role: Role | None = None,
    emit_ready: bool = True,
    prepare: PrepareHook | None = None,
    output: Output | None = None,
    one_shot: bool = False,
) -> None:
    """Run a device and its network until `body` returns or a signal ends it.

    Args:
        role: The role that the device must have.
        emit_ready: False if the body calls :meth:`Program.emit_ready` itself.
        prepare: A hook that runs after the device is opened and before networking starts.
        output: A replacement for the default event writer.
        one_shot: Write output synchronously instead of queueing it, and leave the default ports to other programs.
            Unless the options name a zone, `prepare` chooses it.
    """
    if not one_shot:
        queue_standard_output(as_json=options.as_json)
    output = output or Output(options.as_json)

    async def main() -> None:
        async with open_monitor(options.metrics, options.program, options.directory, output) as monitor:
            await _run(options, body, output, monitor, role=role, ready=emit_ready, prepare=prepare, one_shot=one_shot)

    trio.run(main)


async def _run(
    options: ProgramOptions,
    body: ProgramBody,
    output: Output,
    monitor: Monitor,
    *,
    role: Role | None,
    ready: bool,
    prepare: PrepareHook | None,
    one_shot: bool,
) -> None:
    require_network(role, network=options.network)
    warning = clock_warning(time.time())
    if warning is not None:
        output.emit("note", warning, text=warning)
    freeze_loaded_objects()  # Otherwise loading would scan every module several times.
    async with open_device(options.directory, zone=options.zone or "", progress=rebuild_events(output)) as device:
        if not one_shot:  # A command goes on without the device, which must then be collected.
            freeze_loaded_objects()
        if role is not None:
            require_role(device.certificate, role)
        if options.zone is not None:
            check_zone(device, options.zone, output)
        elif not one_shot:
            device.node.zone = choose_zone(None, device.venue.document(), device.certificate)
        if prepare is not None:
            await prepare(device, output)
        network = Network(
            device, options.settings(one_shot=one_shot), lambda text: output.emit("note", text, text=text)
        )
        notices = device.subscribe()
        async with trio.open_nursery() as nursery:
            send, typed = trio.open_memory_channel[str](0)
            nursery.start_soon(_handle_input_and_signals, send, options, nursery.cancel_scope)
            nursery.start_soon(_emit_notices, notices, device, output)
            nursery.start_soon(_emit_entry_counts, device, output)
            nursery.start_soon(_serve_requests, device, output)
            if options.network:
                await nursery.start(network.run)
            await nursery.start(_run_status_server, device, options, output)
            program = Program(device, network, output, options, typed, monitor)
            monitor_device(monitor, device, has_network=options.network, is_metered=options.metered)
            if options.phones is not None:
                nursery.start_soon(load_service("phones"), program, options.phones)
            start_forwarding(program, nursery)
            nursery.start_soon(watch_free_space, device)
            nursery.start_soon(_keep_time, program)
            if options.heartbeats:
                nursery.start_soon(report_state, program)
                nursery.start_soon(run_confirmations, device)
            monitor.has_started = True
            if ready:
                program.emit_ready()
            await body(program)
            nursery.cancel_scope.cancel()


def start_forwarding(program: Program, nursery: trio.Nursery) -> None:
    """Start the uplink and the backends. A device that is not set up for either waits for the ledger's address."""
    options, roles = program.options, program.device.certificate.roles
    nursery.start_soon(program.device.watch_site)
    if options.upstreams or (options.program in _FORWARDS_BESIDE and Role.GATEWAY in roles):
        nursery.start_soon(load_service("upstreams"), program, options.upstreams)
    # In another program, a reader's acknowledgements would make its closed bar count as open.
    elif options.program == "reader" or (options.program != "gateway" and not roles & SELLING):
        nursery.start_soon(_forward_once_configured, program)


async def _forward_once_configured(program: Program) -> None:
    options, device = program.options, program.device
    if options.uplink and options.network and not options.separate_zones:
        await program.ready.wait()
        has_saved_addresses = (device.identity.directory / LEDGER_ADDRESSES_FILE).exists()
        while not (has_saved_addresses or ((config := device.venue.document()) and config.ledger)):  # noqa: ASYNC110
            await trio.sleep(UPSTREAM_POLL_S)
        await device.precedence.yield_to_tap()
        forward = await device.surroundings.in_thread(partial(load_service, "upstreams"))  # Imports would delay a tap.
        await forward(program, ())


async def report_state(program: Program) -> None:
    """Publish the device's heartbeats and faults until the program begins to shut down."""
    options = program.options
    own_settings = options.own_settings if program.device.certificate.roles & SELLING else None
    with program.reporting:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(publish_health, program.device)
            heartbeats = HeartbeatWriter(program.device, is_metered=options.metered, own_settings=own_settings)
            nursery.start_soon(heartbeats.run)


async def _keep_time(program: Program) -> None:
    # A register first measures its downtime. A step before that could pass for one, and close a fiscal register.
    await program.ready.wait()
    device = program.device
    if not device.certificate.roles & SELLING:  # A register has its own warning.
        device.alerts.add_source(device.timekeeper.alerts)
    await device.timekeeper.run(program.network.share_clock, lambda text: program.emit("note", text, text=text))


async def _serve_requests(device: Device, output: Output) -> None:
    handlers = {
        BOOTSTRAP_SUFFIX: partial(import_bundle_file, device, output),
        ENTRIES_SUFFIX: partial(import_entries_file, device),
        NIGHT_END_SUFFIX: partial(end_night_from_file, device),
    }
    await serve_spool(device, handlers)


async def _run_status_server(
    device: Device, options: ProgramOptions, output: Output, *, task_status: trio.TaskStatus[None]
) -> None:
    """Serve `tapmesh status`. Failure to create the socket is not fatal."""
    try:
        async with serve_status(device.identity.directory, StatusReporter(device, is_metered=options.metered).report):
            task_status.started()
            await trio.sleep_forever()
    except StatusSocketError as error:
        output.emit("note", str(error), text=str(error))
        task_status.started()


async def _handle_input_and_signals(
    typed: trio.MemorySendChannel[str], options: ProgramOptions, program: trio.CancelScope
) -> None:
    """Forward input until a signal arrives. Cancel the program on a second signal, or after the grace period."""
    with receive_signals() as signals:
        async with typed, trio.open_nursery() as nursery:
            nursery.start_soon(_forward_input, typed, options, nursery.cancel_scope)
            await anext(signals)
            nursery.cancel_scope.cancel()
        with trio.move_on_after(SHUTDOWN_GRACE_S):
            await anext(signals)
        program.cancel()


async def _forward_input(
    typed: trio.MemorySendChannel[str], options: ProgramOptions, listening: trio.CancelScope
) -> None:
    async with aclosing(input_lines()) as lines:
        async for line in lines:
            if line:
                await typed.send(line)
    if options.until_eof:
        listening.cancel()


async def _emit_notices(notices: trio.MemoryReceiveChannel[DeviceNotice], device: Device, output: Output) -> None:
    async for notice in notices:
        if isinstance(notice, PeerInSync | ForkDetected):
            await device.replica.flushed()  # Whoever sees the event may stop this process, or read its files.
        emit_notice(notice, device, output)


async def _emit_entry_counts(device: Device, output: Output) -> None:
    """Emit a rate-limited `held` JSON event whenever the set of stored entries changes."""
    previous = None
    while True:
        digest = device.node.frontier.digest()
        if digest != previous:
            previous, entries = digest, device.entries_held
            await device.replica.committed()
            output.emit("held", None, entries=entries, digest=digest.hex())
        await trio.sleep(ENTRY_COUNT_INTERVAL_S)


def clock_warning(unix_s: float) -> str | None:
    """Return a warning if this time is certainly wrong.

    >>> clock_warning(0.0)
    "this device's clock shows the year 1970: until it is set, timestamps are wrong and time-based prices do not apply"
    """
    year = time.gmtime(unix_s).tm_year
    if year >= RELEASE_YEAR:
        return None
    return (
        f"this device's clock shows the year {year}: until it is set, timestamps are wrong and time-based prices do "
        "not apply"
    )


def require_network(role: Role | None, *, network: bool) -> None:
    if role is Role.COURIER and not network:
        raise LocalError("a device that moves between zones needs the network, which is switched off; see --network")


def require_role(certificate: DeviceCertificate, role: Role) -> None:
    if role not in certificate.roles:
        raise LocalError(
            f"{certificate.name} is enrolled as {roles_text(certificate)}, not as {role.value}; "
            f"nothing was started. Use the device that was enrolled for this, or enrol another one"
        )


def choose_zone(requested: str | None, config: VenueConfig | None, certificate: DeviceCertificate) -> str:
    """Return the requested zone, else the one in the device list, else the only one. Raises :class:`UnknownZone`."""
    if requested is not None:
        require_zone_name(requested)
        return requested
    if config is not None and (zone := config.zone_of(certificate.name)) is not None:
        return zone
    choice = (
        "this device has no venue configuration yet"
        if config is None
        else f"available zones: {', '.join(config.zones)}"
    )
    raise UnknownZone(f"no zone is configured for this device. Pass --zone NAME ({choice}); nothing was started")


def require_zone_name(zone: str) -> None:
    if not 1 <= len(zone) <= ZONE_CHARS_MAX or not zone.isprintable():
        raise UnknownZone(f"a zone name must have 1 to {ZONE_CHARS_MAX} printable characters; nothing was changed")


def check_zone(device: Device, zone: str, output: Output) -> None:
    """Raise :class:`UnknownZone` for an invalid name, and warn about a zone that the venue does not define."""
    require_zone_name(zone)
    if (config := device.venue.document()) is not None and zone not in (zones := config.zones):
        text = (
            f"zone {zone!r} is not in the venue configuration ({', '.join(zones)}): if it is a typing error, this "
            f"device is missing from its zone in reports"
        )
        output.emit("note", text, text=text)
