"""Options that may also be set by the environment or a file: how the command line takes them
(mesh.shell.service.settings).

Applied to every command as it is loaded, so that no program has to say it again: an option of a known name reads its
variable and the files, and `--dir`, which says which device's file that is, is read before the others.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from mesh.commands.output import echo, exit_on_error
from mesh.redaction import redact, redact_address
from mesh.shell.service import settings

_SERVICE_COMMAND: Final = "run"
"""Settings are for programs that run until stopped; every one of them is its group's `run`."""


def with_settings(command: click.Command) -> click.Command:
    """Let the command, and every command below it, take the settings."""
    if isinstance(command, click.Group):
        for below in command.commands.values():
            with_settings(below)
        return command
    directory = next((option for option in _options(command) if option.name == "directory"), None)
    for option in _options(command):
        match option.name:
            case "directory" if "--dir" in option.opts:
                option.envvar = settings.DIRECTORY_VARIABLE
            case "venue":
                option.envvar = settings.VENUE_VARIABLE
            case str(name) if (
                name in settings.BY_PARAMETER and command.name == _SERVICE_COMMAND and directory is not None
            ):
                option.envvar = settings.BY_PARAMETER[name].variable
                option.show_envvar = True
    if directory is not None and command.name == _SERVICE_COMMAND:
        directory.is_eager = True
        directory.callback = _settings_callback(directory.callback)
    return command


def _options(command: click.Command) -> list[click.Option]:
    return [parameter for parameter in command.params if isinstance(parameter, click.Option)]


def _settings_callback(
    before: Callable[..., Any] | None,
) -> Callable[[click.Context, click.Parameter, Path | None], Any]:
    """A callback for --dir that reads the device's settings, which the other options then fall back to."""

    def read(context: click.Context, parameter: click.Parameter, directory: Path | None) -> Any:
        if directory is not None and not context.resilient_parsing:
            with exit_on_error():
                context.default_map = settings.read_settings(directory).by_parameter()
        return directory if before is None else before(context, parameter, directory)

    return read


@click.command("settings")
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    required=True,
    help="The device's directory.",
)
@click.option("--json", "in_json", is_flag=True, help="As one JSON object.")
def settings_command(directory: Path, in_json: bool) -> None:
    """Show what the device's programs are set to, and by what.

    A flag beats the environment, that beats DIR/device.toml, and that beats the machine's file.
    """
    with exit_on_error():
        found = settings.read_settings(directory)
    rows = [(known, *_resolve(known, found)) for known in settings.SETTING_SPECS]
    if in_json:
        echo(json.dumps({known.key: {"value": value, "from": source} for known, value, source in rows}))
        return
    for known, value, source in rows:
        shown = "-" if value is None else json.dumps(value)
        echo(f"{known.key:<10} {shown:<28} {source:<32} {known.description}")
    echo(f"Files: {directory / 'device.toml'}, {settings.machine_file()}")


def _resolve(known: settings.SettingSpec, found: settings.DeviceSettings) -> tuple[settings.SettingValue | None, str]:
    """A setting's value and where it is from. Passwords and tokens are hidden."""
    value, hide = found.value(known.key), redact_address if known.key == "upstream" else redact
    if isinstance(value, str):
        value = hide(value)
    elif isinstance(value, list):
        value = [hide(text) for text in value]
    if os.environ.get(known.variable):
        return value, known.variable
    if value is not None:
        return value, str(found.sources[known.key])
    return None, "not set: the program's default"
