"""A device program that advertises all its logs, but serves only control logs until a line is typed."""

from unittest.mock import patch

import click

from mesh.commands.output import exit_on_error
from mesh.payments.service.program import Program, ProgramOptions, device_options, run_program
from mesh.replication.events import Serve
from mesh.replication.priority import Priority
from mesh.shell.net.network import Network


@click.command()
@device_options
def withholder(options: ProgramOptions) -> None:
    """Run until killed."""
    with exit_on_error():
        run_program(options, _withhold)


async def _withhold(program: Program) -> None:
    serve = Network.serve

    def serve_control(network: Network, effect: Serve) -> None:
        if effect.lane == Priority.CONTROL:
            serve(network, effect)

    with patch.object(Network, "serve", serve_control):
        await program.typed.receive()
    async for _ in program.typed:
        pass
