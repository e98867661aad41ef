"""Run a subcommand without `tapmesh`, which needs the entry points of an installed version."""

from importlib import import_module
from importlib.resources import files

import click

from tests.support.paths import TREE


def run_subcommand(command):
    """Call a function, or run a click command with the error handling that `tapmesh` gives it."""
    # The commands of the early releases, which lack this module or its handler, handle errors themselves.
    output = import_module("mesh.commands.output") if (files("mesh") / "commands/output.py").is_file() else None
    if isinstance(command, click.Command) and hasattr(output, "exit_on_error"):
        command.invoke = output.exit_on_error()(command.invoke)
    return command()


def launch_code(command):
    """Return the code for `python -c` that runs `MODULE:NAME`."""
    module, name = command.split(":")
    find_tests = f"import sys; sys.path.append({str(TREE)!r})"
    return f"{find_tests}; from {module} import {name}; from {__name__} import run_subcommand; run_subcommand({name})"
