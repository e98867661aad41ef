"""Slow steps of commands draw a bar on a terminal, and nothing anywhere else."""

import json
import shutil
from contextlib import nullcontext
from threading import Timer

import click
import pytest
import trio
from rich.live import Live

from mesh.cli import main
from mesh.commands import progress
from mesh.errors import LocalError
from mesh.payments.running.device import open_device
from mesh.payments.storage.verify import verify_store
from mesh.progress import show_step, track, use_display
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from tests.support.night.closing import ClosingNight, tapmesh
from tests.support.processes.terminal import on_terminal

ERASE_LINE = "\x1b[2K"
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


class ExpiredTimer(Timer):
    def start(self):
        self.interval = 0
        super().start()
        self.join()


@pytest.fixture(autouse=True)
def slow_command(monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setitem(main.commands, "count", count)
    monkeypatch.setattr(progress, "Timer", ExpiredTimer)


def test_terminal_gets_one_bar_and_standard_output_only_the_result(capsys):
    _, shown = on_terminal("count", "", streams=["stderr"])
    assert "Counting" in shown and "50%" in shown and "Nested" not in shown
    assert capsys.readouterr().out == "Done.\n"


def test_step_without_a_count_is_shown_except_while_an_inner_one_counts(monkeypatch):
    displays = []

    class RecordedLive(Live):
        def start(self, **options):
            displays.append(self)
            super().start(**options)

    @click.command()
    @show_step("Preparing")
    def prepare():
        for _ in track(range(2), "Counting"):
            displays[0].refresh()

    monkeypatch.setattr("rich.live.Live", RecordedLive)
    monkeypatch.setitem(main.commands, "prepare", prepare)
    _, shown = on_terminal("prepare", "", streams=["stderr"])
    assert shown.index("Preparing") < shown.index("Counting") < shown.index("50%") < shown.rindex("Preparing")


def test_night_report_shows_that_it_is_working(tmp_path, capsys):
    _, shown = on_terminal(f"night show {ClosingNight(tmp_path).replica()} --json", "", streams=["stderr"])
    assert "Checking the night" in shown
    assert json.loads(capsys.readouterr().out)["night"] == 1


def test_rebuild_of_a_checkpoint_is_shown_from_its_start(tmp_path, monkeypatch):
    directory = ClosingNight(tmp_path).replica()
    (directory / CHECKPOINT_FILE).unlink(missing_ok=True)

    async def start():
        async with open_device(directory):
            pass

    monkeypatch.setitem(main.commands, "start", click.Command("start", callback=lambda: trio.run(start)))
    _, shown = on_terminal("start", "", streams=["stderr"])
    assert shown.index("Rebuilding the checkpoint") < shown.index("%") < shown.rindex(ERASE_LINE)
    assert "100%" in shown


def test_script_gets_no_bar():
    assert tapmesh("count") == "Done.\n"


def test_quick_step_has_no_bar(monkeypatch):
    monkeypatch.setattr(progress, "Timer", Timer)
    monkeypatch.setattr(progress, "_DELAY_S", 3600)
    assert on_terminal("count", "", streams=["stderr"]) == (0, "<end>")


def test_bar_is_removed_before_an_error():
    _, shown = on_terminal("count --fail", "", streams=["stderr"])
    assert shown.rindex("Counting") < shown.rindex(ERASE_LINE) < shown.index("it failed")


def test_bar_leaves_the_cursor_visible_and_room_for_an_echoed_interrupt(monkeypatch):
    monkeypatch.setenv("COLUMNS", "30")
    _, shown = on_terminal("count", "", streams=["stderr"])
    assert shown.index(SHOW_CURSOR) < shown.index("50%")
    assert max(map(len, click.unstyle(shown).splitlines())) == 28


def test_each_verified_store_has_its_own_count(tmp_path):
    event, counts = ClosingNight(tmp_path), {}
    directory = event.replica()
    shutil.copy(directory / "replica.db", directory / "own.db")
    with use_display(lambda label: nullcontext(lambda *count: counts.update({label: count}))):
        each = verify_store(directory, read_device_certificates(directory)[0]).entries // 2
    assert counts == {"Verifying own.db": (each, each), "Verifying replica.db": (each, each)}
