"""The `tapmesh` command.

Subcommands are entry points and are loaded on demand. This package therefore imports neither `reader` nor `gateway`,
and a broken subcommand does not affect the others.
"""

import sys
from collections.abc import Mapping
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Any, Final

import click

from mesh.commands.help import COMMANDS_BY_ROLE, with_examples
from mesh.commands.help_pages import HELP_PAGES_FILE, find_help_command
from mesh.commands.output import exit_on_error
from mesh.commands.progress import progress_on_terminal
from mesh.errors import LocalError
from mesh.redaction import redact, redact_address
from mesh.shell.system.garbage_collector import importing_without_collection
from mesh.shell.system.process import write_utf8

COMMANDS_GROUP: Final = "tapmesh.commands"
_LINUX_COMMANDS: Final = frozenset({"bench", "board", "selftest", "sim"})
_LOAD_ERRORS: Final = (ImportError, AttributeError, SyntaxError)
_REINSTALL: Final = "The other commands still work; reinstall tapmesh with its dependencies to repair this one."


class LazyGroup(click.Group):
    """A click group that loads its commands from entry points.

    `found` overrides the installed ones, by name. The commands in `help_pages` print their help without being loaded.
    """

    def __init__(
        self,
        *arguments: Any,
        found: Mapping[str, EntryPoint] | None = None,
        help_pages: Path | None = None,
        **options: Any,
    ) -> None:
        super().__init__(*arguments, **options)
        self._points = found
        self._help_pages = help_pages

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        *words, last = args
        wants_help = last in ctx.help_option_names and _is_supported(args[0])
        if wants_help and self._help_pages and (command := find_help_command(self._help_pages, words)):
            return command.name, command, [last]
        return super().resolve_command(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*self.commands, *self._entry_points()})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Load a subcommand. If that fails, return a placeholder that reports the error when run."""
        point = self._entry_points().get(cmd_name)
        if point is None:
            return super().get_command(ctx, cmd_name)
        if not _is_supported(cmd_name):
            return _placeholder_command(cmd_name, "needs Linux", "Run it on a board or another Linux machine.")
        try:
            with importing_without_collection():
                command = point.load()
        except _LOAD_ERRORS as error:
            return _placeholder_command(cmd_name, f"cannot be loaded ({type(error).__name__}: {error})", _REINSTALL)
        if not isinstance(command, click.Command):
            return _placeholder_command(cmd_name, f"cannot be loaded ({point.value} is not a command)", _REINSTALL)
        from mesh.commands.settings import with_settings  # noqa: PLC0415 - keeps --help and --version fast

        _disable_summary_truncation(command)
        return with_examples(cmd_name, with_settings(command))

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by role. Only those added by other packages are loaded, for their summaries."""
        installed = self.list_commands(ctx)
        listed = {name for summaries in COMMANDS_BY_ROLE.values() for name in summaries}
        others = {
            name: command.get_short_help_str()
            for name in installed
            if name not in listed and (command := self.get_command(ctx, name)) and not command.hidden
        }
        width = max(map(len, installed), default=0)
        for role, summaries in {**COMMANDS_BY_ROLE, "Other commands": others}.items():
            if rows := [(name.ljust(width), summary) for name, summary in summaries.items() if name in installed]:
                with formatter.section(role):
                    formatter.write_dl(rows)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand, turning tapmesh errors into exit codes and redacting secrets from usage errors."""
        addresses = [argument for argument in ctx.args if "://" in argument]
        try:
            with exit_on_error(), progress_on_terminal():
                return super().invoke(ctx)
        except click.UsageError as error:
            # Click quotes arguments that it does not expect, such as a database address without its option.
            message = error.format_message()
            for address in addresses:
                message = message.replace(address, redact_address(address))
            if (message := redact(message)) == error.format_message():
                raise
            raise click.UsageError(message, error.ctx) from None

    def _entry_points(self) -> Mapping[str, EntryPoint]:
        if self._points is None:
            self._points = {point.name: point for point in entry_points(group=COMMANDS_GROUP)}
        return self._points


def _is_supported(name: str) -> bool:
    return sys.platform == "linux" or name not in _LINUX_COMMANDS


def _disable_summary_truncation(command: click.Command) -> None:
    """Make command lists wrap each first sentence. Click truncates it unless `short_help` is set."""
    command.short_help = command.get_short_help_str(limit=sys.maxsize)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            _disable_summary_truncation(subcommand)


def _placeholder_command(name: str, problem: str, remedy: str) -> click.Command:
    def fail(**_ignored: object) -> None:
        raise LocalError(f"'tapmesh {name}' {problem}. Nothing was changed. {remedy}")

    arguments = click.Argument(["anything"], nargs=-1, type=click.UNPROCESSED)
    settings = {"ignore_unknown_options": True, "help_option_names": []}
    return click.Command(name, callback=fail, params=[arguments], context_settings=settings, short_help=problem)


def _version_text(_context: click.Context) -> str:
    from mesh.version import VERSION  # noqa: PLC0415 - parsing the metadata would slow down every command

    return f"tapmesh, version {VERSION}"


@click.group(
    cls=LazyGroup,
    help_pages=HELP_PAGES_FILE,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.custom_version_option(_version_text)
def main() -> None:
    """Offline-first NFC wristband payments for festivals.

    \b
    Try a festival without hardware, then set up your own:
      tapmesh demo --play
      tapmesh office

    'tapmesh COMMAND --help' has options and examples. The manual begins at docs/README.md.
    """
    write_utf8()
