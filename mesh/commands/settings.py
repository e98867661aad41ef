"""Option defaults from environment variables and settings files, and `tapmesh device settings`.

:func:`with_settings` is applied to every command as it is loaded, and recognises options by their parameter names.
`--dir` is parsed first because it locates the device's file. :mod:`.service.settings` defines the settings.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from mesh.commands.output import EXIT_LOCAL, echo, echo_lines, exit_on_error
from mesh.core.text import printable
from mesh.payments.formatting.table import format_table
from mesh.payments.service import settings
from mesh.redaction import redact, redact_address

_NOT_SET: Final = "not set: the program's default"
_SERVICE_COMMAND: Final = "run"
"""Settings files apply only to long-running commands, all of which are called `run`."""


def with_settings(command: click.Command) -> click.Command:
    """Bind the options of `command` and its subcommands to their environment variables and settings."""
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            with_settings(subcommand)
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
                variable, fallback = settings.BY_PARAMETER[name].variable, option.envvar
                if isinstance(fallback, str) and fallback != variable:
                    option.envvar = (variable, fallback)
                elif fallback is None:
                    option.envvar = variable
                option.show_envvar = True
    if directory is not None and command.name == _SERVICE_COMMAND:
        directory.is_eager = True
        directory.callback = _settings_callback(directory.callback)
    return command


def _options(command: click.Command) -> list[click.Option]:
    return [parameter for parameter in command.params if isinstance(parameter, click.Option)]


def _settings_callback(
    wrapped: Callable[..., Any] | None,
) -> Callable[[click.Context, click.Parameter, Path | None], Any]:
    """Wrap the `--dir` callback so that it loads the device's settings as defaults for the other options."""

    def read(context: click.Context, parameter: click.Parameter, directory: Path | None) -> Any:
        if directory is not None and not context.resilient_parsing:
            with exit_on_error():
                context.default_map = settings.read_settings(directory).by_parameter()
        return directory if wrapped is None else wrapped(context, parameter, directory)

    return read


@click.command("settings")
@click.option(
    "--dir", "directory", type=click.Path(path_type=Path, file_okay=False), required=True, help="Device directory."
)
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object.")
def settings_command(directory: Path, in_json: bool) -> None:
    """Show each setting's value and source.

    In order of precedence: command-line options, environment variables, device.toml in the device directory, and the
    machine-wide settings file. The exit code is 2 if a value is invalid. 'tapmesh doctor' also checks the values
    against each other and against this machine.
    """
    # Every command imports this module.
    from mesh.payments.doctor.settings import default_zone, invalid_settings  # noqa: PLC0415

    loaded = settings.read_settings(directory)
    problems = invalid_settings(directory, loaded)
    zone = default_zone(directory) if loaded.value("zone") is None else None
    rows = [
        (spec, zone, "venue configuration") if zone and spec.key == "zone" else (spec, *_resolve(spec, loaded))
        for spec in settings.SETTING_SPECS
    ]
    if in_json:
        document = {spec.key: {"value": value, "from": source or _NOT_SET} for spec, value, source in rows}
        for key, problem in problems.items():
            document[key]["problem"] = problem
        echo(json.dumps(document))
    else:
        table = [("Setting", "Value", "Source", "Description")]
        for spec, value, source in rows:
            text = "-" if value is None else printable(json.dumps(value, ensure_ascii=False))
            text += " (INVALID)" if spec.key in problems else ""
            table.append((spec.key, text, source or "default", spec.description))
        echo_lines(format_table(table))
        echo(f"Files: {directory / 'device.toml'}, {settings.machine_file()}")
        echo_lines(f"Invalid setting '{key}': {printable(problem)}" for key, problem in problems.items())
    if problems:
        raise click.exceptions.Exit(EXIT_LOCAL)


def _resolve(spec: settings.SettingSpec, loaded: settings.DeviceSettings) -> tuple[settings.SettingValue | None, str]:
    """Return a setting's value, with secrets redacted, and its source, which is empty if it is not set."""
    value, hide = loaded.value(spec.key), redact_address if spec.key in {"upstream", "ledger"} else redact
    if isinstance(value, str):
        value = hide(value)
    elif isinstance(value, list):
        value = [hide(text) for text in value]
    if os.environ.get(spec.variable):
        return value, spec.variable
    if value is not None:
        return value, str(loaded.sources[spec.key])
    return None, ""
