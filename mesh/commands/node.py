"""`tapmesh node`: run a device that only replicates logs, such as a manager's device or a spare."""

from typing import Final

import click

from mesh.payments.device.connection import Connection
from mesh.payments.running.device import Device
from mesh.payments.service.notice_text import device_name
from mesh.payments.service.preflight import Preflight, check_device_program
from mesh.payments.service.program import Program, ProgramOptions, device_options, run_program
from mesh.payments.service.status_fields import night_fields
from mesh.payments.service.status_text import describe_night


@click.group()
def node() -> None:
    """Run a device that only stores and relays logs."""


@node.command()
@device_options
def run(options: ProgramOptions) -> None:
    """Sync logs with other devices until stopped.

    Commands on standard input: status, quit.
    """
    run_program(options, _handle_commands)


PREFLIGHT: Final = Preflight(run, check_device_program)


async def _handle_commands(program: Program) -> None:
    async for line in program.typed:
        match line.split():
            case ["status"]:
                await emit_status(program)
            case ["quit"]:
                return
            case _:
                program.emit("unknown", f"unknown command {line!r}; available commands: status, quit", command=line)


async def emit_status(program: Program) -> None:
    """Emit a status event with the device's peers, stored entries and known revocations."""
    device = program.device
    conflicts = await count_conflicts(device)
    names = sorted(peer.name for peer in device.node.links.values())
    logs = len(device.node.frontier.logs)
    connections = f"connected to {', '.join(names)}" if names else "no connection"
    if device.site.connection is Connection.NO_LEDGER:
        connections += ", but not to the ledger"
    revoked = sorted(device_name(device, serial) for serial in device.trust.revocations.serials())
    revoked_note = f"; revoked: {', '.join(revoked)}" if revoked else ""
    night = night_fields(device.night)
    notes = revoked_note + (f"; {describe_night(night)}" if night else "")
    program.emit(
        "status",
        f"{device.certificate.name}: {device.entries_held} entries in {logs} logs, {connections}{notes}",
        zone=device.node.zone,
        entries=device.entries_held,
        logs=logs,
        links=names,
        connection=device.site.connection.value,
        digest=device.node.frontier.digest().hex(),
        unverified=device.verifier.pending,
        conflicts=conflicts,
        revoked=revoked,
        **night,
    )


async def count_conflicts(device: Device) -> int:
    """Count one wristband's conflicts in each step of the event loop, including those that appear meanwhile."""
    counts: dict[bytes, int] = {}
    while cards := [card for card in device.cards.conflict_candidates() if card not in counts]:
        for card in cards:
            await device.precedence.end_step()
            counts[card] = len(device.cards.account(card).conflicts)
    return sum(counts.values())
