"""`--help` describes every command in full without importing any."""

import json
import subprocess
import sys
from importlib.metadata import entry_points

import pytest
from click.testing import CliRunner

from mesh.cli import COMMANDS_GROUP, main
from mesh.commands.help import COMMANDS_BY_ROLE
from mesh.commands.help_pages import HELP_PAGES_FILE

INSTALLED = {point.name: point.module for point in entry_points(group=COMMANDS_GROUP)}
PAGES = [name.split() for name in json.loads(HELP_PAGES_FILE.read_bytes())]
PRINT_HELP = """
import json, sys
from mesh.cli import LazyGroup, main

commands, width, is_stored = json.load(sys.stdin)
group = main if is_stored else LazyGroup(context_settings=main.context_settings)
for words in commands:
    group([*words, "--help"], "tapmesh", standalone_mode=False, terminal_width=width)
print(*sys.modules)
"""

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="some commands need Linux")


def help_lines(*command):
    result = CliRunner().invoke(main, [*command, "--help"], terminal_width=78)
    assert result.exit_code == 0, result.output
    return result.output.splitlines()


def test_every_command_has_exactly_one_role():
    assert sorted(name for names in COMMANDS_BY_ROLE.values() for name in names) == sorted(INSTALLED)


def test_overview_fits_80_columns_with_one_line_per_command():
    lines = help_lines()
    assert max(map(len, lines)) <= 80
    for role, summaries in COMMANDS_BY_ROLE.items():
        section = lines[lines.index(f"{role}:") + 1 :][: len(summaries)]
        assert dict(line.split(maxsplit=1) for line in section) == summaries


@pytest.mark.parametrize("name", INSTALLED)
def test_subcommand_summaries_are_not_truncated(name):
    _, _, listing = "\n".join(help_lines(name)).partition("Commands:")
    assert "..." not in listing


def print_help(commands, width=78, *, is_stored=True):
    """Return the lines that a new process prints for `--help` of each command, and the modules that it imports."""
    request = json.dumps([commands, width, is_stored])
    output = subprocess.check_output([sys.executable, "-Xutf8", "-c", PRINT_HELP], input=request, encoding="utf-8")
    *lines, modules = output.splitlines()
    return lines, set(modules.split())


@linux_only
def test_no_help_imports_a_command_or_a_slow_library():
    _, by_overview = print_help([[]])
    assert "mesh.cli" in by_overview
    assert not by_overview & {*INSTALLED.values(), "trio", "cryptography", "apsw", "rich"}
    assert {words[0] for words in PAGES} == set(INSTALLED)
    assert print_help(PAGES)[1] <= by_overview


@linux_only
@pytest.mark.full
@pytest.mark.parametrize("width", [60, 100])
def test_help_pages_equal_the_help_of_the_commands_themselves(width):
    expected, imported = print_help(PAGES, width, is_stored=False)
    assert imported >= set(INSTALLED.values())
    assert print_help(PAGES, width)[0] == expected, "run 'make reference'"


def test_help_after_other_arguments_comes_from_the_command():
    assert help_lines("venue", "init", "./event", "--name", "Riverside")[:3] == help_lines("venue", "init")[:3]
    unknown = CliRunner().invoke(main, ["venue", "inti", "--help"])
    assert unknown.exit_code == 2
    assert "No such command 'inti'" in unknown.output


def test_help_of_a_linux_command_elsewhere_says_that_it_needs_linux(monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    assert "needs Linux" in CliRunner().invoke(main, ["board", "setup", "--help"]).output
