"""Command options, derived from the declarations of the venue's settings."""

from collections.abc import Callable
from typing import Any

import click
from click.decorators import FC

from mesh.payments.views.config.setting_types import FLAG, Setting


def setting_options(*settings: Setting, required: bool = False) -> Callable[[FC], FC]:
    """Add an option for each setting. The command receives its text, or None, under the setting's key."""

    def decorate(command: FC) -> FC:
        for setting in reversed(settings):
            kind, flag = setting.type, setting.option
            attributes: dict[str, Any] = {"help": setting.help, "metavar": kind.metavar, "required": required}
            if setting.default:
                attributes["help"] = f"{setting.help.removesuffix('.')} [default: {setting.default}]."
            if kind is FLAG:
                flag, attributes["default"] = f"{flag}/--no-{flag.removeprefix('--')}", None
            elif kind.choices:
                attributes["type"] = click.Choice(list(kind.choices))
            elif kind.option_range:
                attributes["type"] = click.IntRange(*kind.option_range)
            command = click.option(flag, setting.key, callback=_as_text, **attributes)(command)
        return command

    return decorate


def _as_text(context: click.Context, parameter: click.Parameter, value: object) -> str | None:
    if isinstance(value, bool):
        return "on" if value else "off"
    return None if value is None else str(value)
