"""`tapmesh courier`: run a device that is carried between zones to replicate their logs.

A courier synchronises with the devices that it can reach, and reports when it has caught up with each. In a rehearsal
on one network, with `--separate-zones`, typing `walk ZONE` stands for carrying it to another zone.
"""

from functools import partial
from pathlib import Path
from typing import Final

import click

from mesh.commands.output import echo
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import SETTINGS_BYTES_MAX
from mesh.payments.service.preflight import Preflight, check_device_program
from mesh.payments.service.program import Program, ProgramOptions, check_zone, device_options, run_program
from mesh.replication.frontier import entry_count
from mesh.shell.system.files import read_text_file, write_new_file
from mesh.translations import LANGUAGES, load_catalogue
from mesh.values import replace


@click.group()
def courier() -> None:
    """Carry logs between disconnected zones."""


@courier.command()
@device_options
def run(options: ProgramOptions) -> None:
    """Run the courier in DIR until it is stopped. Commands on standard input: walk ZONE, status, quit.

    It syncs with the devices that it can reach, in any zone. To rehearse on one network, start it and the readers with
    --separate-zones.
    """
    run_program(replace(options, program="courier"), _command_loop, role=Role.COURIER)


PREFLIGHT: Final = Preflight(run, partial(check_device_program, role=Role.COURIER))


@courier.command("poster")
@click.argument("settings", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--out", type=click.Path(path_type=Path, dir_okay=False), required=True, help="HTML file to create.")
@click.option("--texts", default="en", show_default=True, help="Language of the poster: en, de, fr, or a .po file.")
def poster_command(settings: Path, out: Path, texts: str) -> None:
    """Create a poster with QR codes for the bars' Wi-Fi and the courier page.

    SETTINGS is the hostapd.conf of the bars' access points, which supplies the network name and password.
    """
    from mesh.payments.courier.poster import render_poster  # noqa: PLC0415

    text = read_text_file(settings, bytes_max=SETTINGS_BYTES_MAX, meaning="the access point's settings")
    poster = render_poster(text, load_catalogue(texts), texts if texts in LANGUAGES else "")
    write_new_file(out, poster.encode("utf-8"))
    echo(f"Wrote {out}. Print it and put it up at every bar.")


async def _command_loop(program: Program) -> None:
    await emit_status(program, "carrying")
    async for line in program.typed:
        match line.split(maxsplit=1):
            case ["walk", zone]:
                await walk(program, zone)
            case ["status"]:
                await emit_status(program, "status")
            case ["quit"]:
                return
            case _:
                program.emit(
                    "unknown", f"unknown command {line!r}; valid commands: walk ZONE, status, quit", command=line
                )


async def walk(program: Program, zone: str) -> None:
    """Disconnect from the current zone's peers and connect to those in `zone`."""
    try:
        check_zone(program.device, zone, program.output)
    except LocalError as error:
        program.emit("refused", str(error), reason=str(error))
        return
    await program.network.move(zone)
    await emit_status(program, "walked")


async def emit_status(program: Program, event: str) -> None:
    """Report the courier's zone, its peers and the amount of data on its disk."""
    device, zone = program.device, program.device.node.zone
    entries = entry_count(log for log_id, log in device.node.frontier.logs.items() if log_id not in device.own_logs)
    size = sum(
        usage.size_bytes for usage in device.node.quotas.all() if usage.device.serial != device.certificate.serial
    )
    await device.replica.flushed()
    names = sorted(peer.name for peer in device.node.links.values())
    connection = f"connected to {', '.join(names)}" if names else "no connection"
    program.emit(
        event,
        f"in zone {zone}, carrying {entries} entries ({size / 1e6:.2f} MB), {connection}",
        zone=zone,
        entries=entries,
        bytes=size,
        logs=len(device.node.frontier.logs),
        links=names,
        port=program.network.port,
        digest=device.node.frontier.digest().hex(),
    )
