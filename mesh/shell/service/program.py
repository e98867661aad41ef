"""What every long-running program of a device shares: reader, courier, gateway and plain node.

A command takes its options from :func:`device_options` and hands them to :func:`run_program` with a body::

    @command.command()
    @device_options
    def run(options: Options) -> None:
        with errors_shown():
            run_program(options, body)

    async def body(program: Program) -> None:      # runs until it returns, a signal comes, or the disk fails
        async for line in program.typed:
            ...

The frame opens the device, takes part in the mesh, says READY and tells people and programs what surfaces. SIGTERM and
SIGINT end what is typed, so that a body ends as it does when staff types `quit`. Errors come out of it, alone or in
groups; `mesh.commands.output.exit_on_error` gives each a paragraph and an exit code.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass, fields
from functools import partial, wraps
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final

import click
import trio

from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import ZONE_CHARS_MAX
from mesh.shell.devices.device import Device, open_device
from mesh.shell.devices.notices import DeviceNotice
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.service.bootstrap_import import watch_bootstrap_spool
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.service.notice_text import emit_notice, roles, roles_text
from mesh.shell.service.status import StatusReporter
from mesh.shell.service.status_socket import StatusSocketError, serve_status
from mesh.shell.service.status_text import TEST_EVENT
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.output import Json, Output
from mesh.shell.system.standard_input import input_lines
from mesh.shell.system.standard_output import queue_standard_output

RELEASE_YEAR: Final = 2026
"""A clock that shows an earlier year than this program was made in is wrong, and only that one surely is."""
ENTRY_COUNT_INTERVAL_S: Final = 0.25
"""Between two lines that say how much is held."""
SHUTDOWN_GRACE_S: Final = 10.0
"""What a program has for its last words after a signal."""
EVERY_INTERFACE: Final = "0.0.0.0"
UPSTREAM_HELP: Final = (
    "Forward what is held here: to a settlement service, https://HOST:PORT, or to a backend of your own, "
    "json+https://HOST/PATH or postgresql://USER@HOST/DATABASE; repeatable."
)
ACCESS_POINT: Final = ("192.168.84.1", 80)
"""Where phones find every zone's page: one address everywhere, or a browser takes each zone for another site."""


class UnknownZone(LocalError):
    """Nobody said in which zone this device is, and the venue document leaves a choice."""


class WrongRole(LocalError):
    """The device is not enrolled for what this program does."""


@dataclass(frozen=True, slots=True)
class ProgramOptions:
    """The options that all these programs take; see :func:`device_options` for what they mean."""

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
    """False: no other device of the venue is listened to, looked for or dialled."""

    def settings(self, *, zone_bound: bool) -> NetworkSettings:
        """How the network is to be used; without --listen on any port of the chosen interface, or of all."""
        listen = self.listen or Endpoint(self.interface or EVERY_INTERFACE, 0)
        interfaces = None if self.interface is None else (self.interface,)
        return NetworkSettings(listen, self.peers, self.mdns, interfaces, zone_bound)


class EndpointType(click.ParamType[Endpoint]):
    """HOST:PORT on a command line; an IPv6 address stands in brackets, and may stand without."""

    name = "HOST:PORT"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Endpoint:
        if isinstance(value, Endpoint):
            return value
        host, _, port = str(value).rpartition(":")
        if host.startswith("[") and host.endswith("]"):
            host = host[1:-1]
        if not host or not port.isdecimal() or int(port) > 65_535:
            self.fail(f"{value!r} is not an address: write it like 192.0.2.7:7400 or [2001:db8::7]:7400", param, ctx)
        return Endpoint(host, int(port))


def device_options(command: Callable[..., object]) -> Callable[..., object]:
    """Give a click command the options of a long-running program; it receives them as `options: Options`."""
    endpoint = EndpointType()
    directory = DeviceDirectory()
    decorators = (
        click.option("--dir", "directory", type=directory, required=True, help="The device's directory."),
        click.option("--zone", help="The bar area this device is in; may be left out where the venue has only one."),
        click.option("--listen", type=endpoint, help="Where to listen [default: any port, on --interface or on all]."),
        click.option("--peer", "peers", type=endpoint, multiple=True, help="Dial this address too; repeatable."),
        click.option(
            "--network/--no-network", default=True, help="Take part in the venue's network at all [default: yes]."
        ),
        click.option("--mdns/--no-mdns", default=True, help="Find other devices on the local network [default: yes]."),
        click.option("--interface", help="Use only the network interface with this IPv4 address."),
        click.option(
            "--phones",
            type=endpoint,
            is_flag=False,
            flag_value=Endpoint(*ACCESS_POINT),
            help=f"Serve the page for staff phones at HOST:PORT [an access point's: {ACCESS_POINT[0]}].",
        ),
        click.option("--upstream", "upstreams", multiple=True, help=UPSTREAM_HELP),
        click.option("--json", "as_json", is_flag=True, help="Say what happens as one JSON object a line."),
        click.option("--until-eof", is_flag=True, help="End when standard input ends, as a started helper should."),
    )

    @wraps(command)  # which also keeps the options that were put on the command below this decorator
    def collect(**given: Any) -> object:
        options = ProgramOptions(**{field.name: given.pop(field.name) for field in fields(ProgramOptions)})
        return command(options=options, **given)

    for decorator in reversed(decorators):
        decorator(collect)
    return collect


@dataclass(slots=True)
class Program:
    """What the body of a program works with."""

    device: Device
    network: Network
    output: Output
    options: ProgramOptions
    typed: trio.MemoryReceiveChannel[str]
    """Lines typed at the program, without empty ones. They end with a signal, and with the input if --until-eof."""

    def emit(self, event: str, text: str | None, /, **fields: Json) -> None:
        """Say something: `text` to people, or `event` and `fields` as JSON where that was asked for."""
        self.output.emit(event, text, **fields)

    def emit_ready(self, **fields: Json) -> None:
        """Say that the program does its work now; once, and with `fields` of its own for programs."""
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


ProgramBody = Callable[[Program], Awaitable[None]]
PrepareHook = Callable[[Device, Output], Awaitable[object]]


async def _nothing_to_prepare(device: Device, output: Output) -> None:
    """Most programs begin with the network."""


def run_program(
    options: ProgramOptions,
    body: ProgramBody,
    *,
    role: Role | None = None,
    zone_bound: bool = False,
    tells_ready: bool = True,
    prepare: PrepareHook = _nothing_to_prepare,
    output: Output | None = None,
    one_shot: bool = False,
) -> None:
    """Run a device with its network until `body` returns or a signal ends it; errors of ours come out.

    `role` is what the device must be enrolled as; `zone_bound` is for devices that are in one place at a time. A body
    that has more to prepare says :meth:`Program.emit_ready` itself: then `tells_ready` is False. `prepare` is for what
    should be done before anybody is near: the device is open, and there is no network yet. `output` is for programs
    that speak in other words. A `one_shot` command waits for its output to be written; all others queue it.
    """
    if not one_shot:
        queue_standard_output(as_json=options.as_json)
    said = output or Output(options.as_json)
    trio.run(partial(_run, options, body, said, role=role, zone_bound=zone_bound, ready=tells_ready, prepare=prepare))


async def _run(
    options: ProgramOptions,
    body: ProgramBody,
    output: Output,
    *,
    role: Role | None,
    zone_bound: bool,
    ready: bool,
    prepare: PrepareHook,
) -> None:
    if zone_bound and not options.network:
        raise LocalError("what is carried from zone to zone needs the network that is switched off here; see --network")
    remark = clock_warning(time.time())
    if remark is not None:
        output.emit("note", remark, text=remark)
    async with open_device(options.directory, zone=options.zone or "") as device:
        freeze_loaded_objects()
        if role is not None and role not in device.certificate.roles:
            raise WrongRole(
                f"{device.certificate.name} is enrolled as {roles_text(device.certificate)}, not as {role.value}; "
                f"nothing was started. Use the device that was enrolled for this, or enrol another one"
            )
        _choose_zone(device, options.zone, output)
        await prepare(device, output)
        network = Network(
            device, options.settings(zone_bound=zone_bound), lambda text: output.emit("note", text, text=text)
        )
        notices = device.subscribe()
        async with trio.open_nursery() as nursery:
            send, typed = trio.open_memory_channel[str](0)
            nursery.start_soon(_handle_input_and_signals, send, options, nursery.cancel_scope)
            nursery.start_soon(_emit_notices, notices, device, output)
            nursery.start_soon(_emit_entry_counts, device, output)
            nursery.start_soon(watch_bootstrap_spool, device, output)
            if options.network:
                await nursery.start(network.run)
            await nursery.start(_run_status_server, device, output)
            program = Program(device, network, output, options, typed)
            if options.phones is not None:
                nursery.start_soon(_load_service("phones"), program, options.phones)
            if options.upstreams:
                nursery.start_soon(_load_service("upstreams"), program, options.upstreams)
            if ready:
                program.emit_ready()
            await body(program)
            nursery.cancel_scope.cancel()


def _load_service(name: str) -> Callable[..., Awaitable[None]]:
    """What runs beside a program where it was asked for; found by its name, as the shell knows no kind of node."""
    (found,) = entry_points(group="tapmesh.services", name=name)
    loaded: Callable[..., Awaitable[None]] = found.load()
    return loaded


async def _run_status_server(device: Device, output: Output, *, task_status: trio.TaskStatus[None]) -> None:
    """Let `tapmesh status` ask; a program whose socket cannot be made sells all the same."""
    try:
        async with serve_status(device.identity.directory, StatusReporter(device).report):
            task_status.started()
            await trio.sleep_forever()
    except StatusSocketError as error:
        output.emit("note", str(error), text=str(error))
        task_status.started()


async def _handle_input_and_signals(
    typed: trio.MemorySendChannel[str], options: ProgramOptions, program: trio.CancelScope
) -> None:
    """Pass on what is typed until a signal comes; a second one, or :data:`SHUTDOWN_GRACE_S`, ends a body that does not
    end."""
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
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
        emit_notice(notice, device, output)


async def _emit_entry_counts(device: Device, output: Output) -> None:
    """Tell programs what is held, whenever it changed, a few times a second at most."""
    told = None
    while True:
        digest = device.node.frontier.digest()
        if digest != told:
            told = digest
            output.emit("held", None, entries=device.entries_held, digest=digest.hex())
        await trio.sleep(ENTRY_COUNT_INTERVAL_S)


def clock_warning(unix_s: float) -> str | None:
    """What to say about a clock that shows this time; nothing unless it is surely wrong.

    >>> clock_remark(0.0)
    "this device's clock shows the year 1970: times it writes are wrong until it is set; money is not affected"
    """
    year = time.gmtime(unix_s).tm_year
    if year >= RELEASE_YEAR:
        return None
    return (
        f"this device's clock shows the year {year}: times it writes are wrong until it is set; money is not affected"
    )


def _choose_zone(device: Device, asked: str | None, output: Output) -> None:
    """Take the zone that was asked for, or the only one of the venue."""
    zones = _zones(device)
    if asked is not None:
        check_zone(device, asked, output)
    elif len(zones) == 1:
        device.node.zone = zones[0]
    else:
        choice = f"the venue has {', '.join(zones)}" if zones else "no venue document is held here yet"
        raise UnknownZone(f"in which zone is this device? Say --zone NAME ({choice}); nothing was started")


def check_zone(device: Device, zone: str, output: Output) -> None:
    """Raise :class:`UnknownZone` for what cannot be a zone's name; say so where the venue does not know the zone."""
    if not 1 <= len(zone) <= ZONE_CHARS_MAX or not zone.isprintable():
        raise UnknownZone(f"a zone's name has 1 to {ZONE_CHARS_MAX} printable characters; nothing was changed")
    zones = _zones(device)
    if zones and zone not in zones:
        text = (
            f"zone {zone!r} is not in the venue document ({', '.join(zones)}): a typing error leaves this device alone"
        )
        output.emit("note", text, text=text)


def _zones(device: Device) -> tuple[str, ...]:
    document = device.venue.document()
    return () if document is None else document.zones
