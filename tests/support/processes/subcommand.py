"""Run a subcommand without `tapmesh`, which needs the entry points of an installed version."""

import sys

import click


def run_subcommand(command):
    """Call a function, or run a click command with the error handling that `tapmesh` gives it."""
    handler = getattr(sys.modules.get("mesh.commands.output"), "exit_on_error", None)  # Old releases have none there.
    if handler and isinstance(command, click.Command):
        command.invoke = handler()(command.invoke)
    return command()
