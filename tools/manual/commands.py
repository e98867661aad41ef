"""The reference of commands, from their `--help`: an index with the common options, and a page for each group.

:func:`render_help_pages` stores the same texts for `--help` itself.
"""

import inspect
import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

import click

from mesh.cli import main as tapmesh
from mesh.commands.help import COMMANDS_BY_ROLE
from mesh.commands.help_pages import HelpPage
from tools.manual.markdown import code, escape, page, table

_COMMON_FROM: Final = 4
"""An option is described once, in the index, if this many commands have it with the same meaning."""
_INTRODUCTION: Final = """\
Every command prints the same with `--help`. `tapmesh completion bash` sets up completion, and
[Troubleshooting](../../administration/troubleshooting.md#exit-codes) lists the exit codes."""
_COMMON_OPTIONS: Final = """\
Each command names those of these options that it takes. If it gives one another meaning, its own table has that."""


class _Option(NamedTuple):
    flags: str
    meaning: str


def _root() -> click.Context:
    return click.Context(tapmesh, info_name="tapmesh", **tapmesh.context_settings)


def _walk(context: click.Context) -> Iterator[click.Context]:
    """Yield a command, and then its subcommands, except hidden ones."""
    yield context
    if isinstance(context.command, click.Group):
        for name in context.command.list_commands(context):
            if not (subcontext := _enter(context, name)).command.hidden:
                yield from _walk(subcontext)


def _enter(group: click.Context, name: str) -> click.Context:
    command = group.command.get_command(group, name)
    return click.Context(command, group, name, **command.context_settings)


def _list_options(context: click.Context) -> list[_Option]:
    records = [option.get_help_record(context) for option in context.command.params if isinstance(option, click.Option)]
    return [_Option(*record) for record in records if record]


def _find_common_options(commands: Iterable[click.Context]) -> list[_Option]:
    """Return each common option with its most frequent meaning. A required one stays with its command."""
    uses = Counter(option for command in commands for option in _list_options(command))
    by_flags: dict[str, _Option] = {}
    for option, count in uses.most_common():
        if count >= _COMMON_FROM and not option.meaning.endswith("required]"):
            by_flags.setdefault(option.flags, option)
    return sorted(by_flags.values())


def _paragraphs(text: str | None) -> Iterator[str]:
    """Convert help text. Click does not rewrap a paragraph that begins with a backspace."""
    for paragraph in inspect.cleandoc(text or "").partition("\f")[0].split("\n\n"):
        if paragraph.startswith("\b"):
            yield "```text\n{}\n```".format(paragraph.removeprefix("\b\n"))
        else:
            yield escape(paragraph)


def _option_table(options: Iterable[_Option]) -> str:
    return table(("Option", "Meaning"), [(code(option.flags), escape(option.meaning)) for option in options])


def _describe(context: click.Context, common: Collection[_Option]) -> Iterator[str]:
    command, path = context.command, context.command_path
    is_top_level = context.parent is context.find_root()
    yield f"## {path}" if is_top_level else f"### {path}"
    yield "```text\n{}\n```".format(" ".join((path, *command.collect_usage_pieces(context))))
    yield from _paragraphs(command.help)
    options = _list_options(context)
    if own := [option for option in options if option not in common]:
        yield _option_table(own)
    if shared := [f"`{option.flags}`" for option in options if option in common]:
        yield f"[Common options](README.md#common-options): {', '.join(shared)}."
    yield from _paragraphs(command.epilog)


def render() -> dict[str, str]:
    """Return the pages by file name."""
    root = _root()
    common = _find_common_options(_walk(root))
    pages, groups = {}, []
    for role, summaries in COMMANDS_BY_ROLE.items():
        file = f"{role.lower().replace(' ', '-')}.md"
        links = {name: f"[{name}]({file}#tapmesh-{name})" for name in summaries}
        groups.append((f"[{role}]({file})", ", ".join(links.values())))
        commands = [command for name in summaries for command in _walk(_enter(root, name))]
        contents = table(("Command", "Purpose"), [(links[name], summary) for name, summary in summaries.items()])
        descriptions = [part for command in commands for part in _describe(command, common)]
        pages[file] = page(f"Commands: {role.lower()}", contents, *descriptions)
    common_options = ("## Common options", _COMMON_OPTIONS, _option_table(common))
    index = page("Commands", _INTRODUCTION, table(("Group", "Commands"), groups), *common_options)
    return {"README.md": index, **pages}


def _help_page(context: click.Context) -> HelpPage:
    command = context.command
    options = [option for option in command.get_params(context) if isinstance(option, click.Option)]
    tables = {"Options": dict(record for option in options if (record := option.get_help_record(context)))}
    if subcommands := [other for other in _walk(context) if other.parent is context]:
        tables["Commands"] = {other.info_name: other.command.short_help for other in subcommands}
    return HelpPage(
        usage=command.collect_usage_pieces(context), text=command.help, tables=tables, epilog=command.epilog
    )


def render_help_pages() -> str:
    """Return the contents of `HELP_PAGES_FILE`."""
    root = _root()
    names = sorted(name for summaries in COMMANDS_BY_ROLE.values() for name in summaries)
    commands = [command for name in names for command in _walk(_enter(root, name))]
    pages = {command.command_path.removeprefix("tapmesh "): _help_page(command) for command in commands}
    return json.dumps(pages, indent=1, ensure_ascii=False) + "\n"
