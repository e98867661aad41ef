"""`tapmesh --help` lists every command in full without importing any."""

import subprocess
import sys
from importlib.metadata import entry_points

import pytest
from click.testing import CliRunner

from mesh.cli import COMMANDS_GROUP, main
from mesh.commands.help import COMMANDS_BY_ROLE

INSTALLED = {point.name: point.module for point in entry_points(group=COMMANDS_GROUP)}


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


def test_overview_imports_no_command_and_no_slow_library():
    code = "import sys; from mesh.cli import main; main(['--help'], standalone_mode=False); print(*sys.modules)"
    output = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    imported = set(output.splitlines()[-1].split())
    assert "mesh.cli" in imported
    assert not imported & {*INSTALLED.values(), "trio", "cryptography", "apsw", "rich"}
