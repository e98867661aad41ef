"""Run a subcommand without `tapmesh`, which needs the entry points of an installed version."""

import sys

import click

from tests.support.paths import TREE


def run_subcommand(command):
    """Call a function, or run a click command with the error handling that `tapmesh` gives it."""
    handler = getattr(sys.modules.get("mesh.commands.output"), "exit_on_error", None)  # Old releases have none there.
    if handler and isinstance(command, click.Command):
        command.invoke = handler()(command.invoke)
    return command()


def launch_code(command):
    """Return the code for `python -c` that runs `MODULE:NAME`."""
    module, name = command.split(":")
    find_tests = f"import sys; sys.path.append({str(TREE)!r})"
    return f"{find_tests}; from {module} import {name}; from {__name__} import run_subcommand; run_subcommand({name})"
