"""The reference of commands, from their `--help`: an index, and a page for each of `tapmesh`'s subcommands."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Final

import click

from mesh.cli import main as tapmesh
from mesh.commands.help import COMMANDS_BY_ROLE
from tools.manual.markdown import code, escape, page, table

_INTRODUCTION: Final = """\
Every command prints the same with `--help`. `tapmesh completion bash` sets up completion, and
[Troubleshooting](../../operating/troubleshooting.md#exit-codes) lists the exit codes."""


def _paragraphs(text: str | None) -> Iterator[str]:
    """Convert help text. Click does not rewrap a paragraph that begins with a backspace."""
    for paragraph in inspect.cleandoc(text or "").partition("\f")[0].split("\n\n"):
        if paragraph.startswith("\b"):
            yield "```text\n{}\n```".format(paragraph.removeprefix("\b\n"))
        else:
            yield escape(paragraph)


def _describe(context: click.Context) -> Iterator[str]:
    """Describe a command, and then its subcommands."""
    command = context.command
    usage = " ".join((context.command_path, *command.collect_usage_pieces(context)))
    yield f"```text\n{usage}\n```"
    yield from _paragraphs(command.help)
    options = [option.get_help_record(context) for option in command.params if isinstance(option, click.Option)]
    if rows := [(code(flags), escape(text)) for flags, text in filter(None, options)]:
        yield table(("Option", "Meaning"), rows)
    yield from _paragraphs(command.epilog)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            if not (subcontext := _enter(context, name)).command.hidden:
                yield f"## {subcontext.command_path}"
                yield from _describe(subcontext)


def _enter(group: click.Context, name: str) -> click.Context:
    command = group.command.get_command(group, name)
    return click.Context(command, group, name, **command.context_settings)


def render() -> dict[str, str]:
    """Return the pages by file name."""
    root, pages, index = click.Context(tapmesh, info_name="tapmesh"), {}, [_INTRODUCTION]
    for role, summaries in COMMANDS_BY_ROLE.items():
        rows = [(f"[{name}]({name}.md)", summary) for name, summary in summaries.items()]
        index += [f"## {role}", table(("Command", "Purpose"), rows)]
        pages |= {f"{name}.md": page(f"tapmesh {name}", *_describe(_enter(root, name))) for name in summaries}
    return {"README.md": page("Commands", *index), **pages}
