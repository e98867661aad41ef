"""`tapmesh night`: any device's report and archive commands, with the office's decisions."""

import sys
from pkgutil import resolve_name
from typing import Final

import click

from mesh.commands.night import show
from mesh.commands.settings import with_settings

_LAZY_COMMANDS: Final = {
    "close": "mesh.commands.night_archive:close",
    "verify": "mesh.commands.night_archive:verify",
    "write-off": "gateway.office.commands.night_sign_off:write_off",
    "close-for": "gateway.office.commands.night_sign_off:close_for",
    "end-event": "gateway.office.commands.night_sign_off:end_event_command",
    "finish": "gateway.office.commands.night_finish:finish",
}
"""Importing these would take a tenth of the time that `show` has."""


class _NightGroup(click.Group):
    """A group whose default subcommand is `show`."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*self.commands, *_LAZY_COMMANDS})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _LAZY_COMMANDS:
            return super().get_command(ctx, cmd_name)
        command = with_settings(resolve_name(_LAZY_COMMANDS[cmd_name]))
        command.short_help = command.get_short_help_str(limit=sys.maxsize)
        return command

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        is_explicit = args and (args[0] in self.list_commands(ctx) or args[0] in ctx.help_option_names)
        return super().parse_args(ctx, args if is_explicit or ctx.resilient_parsing else [show.name or "", *args])


@click.group(cls=_NightGroup, commands=[show])
def night() -> None:
    """Show whether all bars have closed and settled, and close the night.

    Without a subcommand, this is 'tapmesh night show'.
    """
