"""Slow steps of commands draw a bar on a terminal, and nothing anywhere else."""

import click
import pytest

from mesh.cli import main
from mesh.commands import progress
from mesh.errors import LocalError
from mesh.progress import track
from tests.support.night.closing import tapmesh
from tests.support.processes.terminal import on_terminal

SHOW_CURSOR = "\x1b[?25h"


@click.command()
@click.option("--fail", is_flag=True)
def count(fail):
    numbers = track(range(2), "Counting")
    for _ in numbers:
        list(track(range(2), "Nested"))
        if fail:
            raise LocalError("it failed")
    click.echo("Done.")


@pytest.fixture(autouse=True)
def slow_command(monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setitem(main.commands, "count", count)
    monkeypatch.setattr(progress, "_DELAY_S", 0)


def test_terminal_gets_one_bar_and_standard_output_only_the_result(capsys):
    _, shown = on_terminal("count", "", streams=["stderr"])
    assert "Counting" in shown and "50%" in shown and "Nested" not in shown
    assert capsys.readouterr().out == "Done.\n"


def test_script_gets_no_bar():
    assert tapmesh("count") == "Done.\n"


def test_quick_step_has_no_bar(monkeypatch):
    monkeypatch.setattr(progress, "_DELAY_S", 3600)
    assert on_terminal("count", "", streams=["stderr"]) == (0, "<end>")


def test_bar_is_removed_before_an_error():
    _, shown = on_terminal("count --fail", "", streams=["stderr"])
    assert shown.index(SHOW_CURSOR) < shown.index("it failed")
