"""A device program that appends entries as fast as it can, and reports each once it is durable."""

import click

from mesh.commands.output import exit_on_error
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.service.program import Program, ProgramOptions, device_options, run_program


@click.command()
@device_options
def appender(options: ProgramOptions) -> None:
    """Append until killed."""
    with exit_on_error():
        run_program(options, _append_for_ever)


async def _append_for_ever(program: Program) -> None:
    index = 0
    while True:
        body = AbortBody(index.to_bytes(16, "big"), bytes(32)).encode()
        done = await program.device.append(Lane.MONEY, Kind.ABORT, body)
        program.emit("appended", None, log=done.log_id.hex(), seq=done.seq, id=done.id.hex())
        index += 1
