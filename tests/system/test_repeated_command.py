"""Somebody who has closed the tab repeats the command that is still running."""

import os
import pty
import stat
import subprocess
import sys

import pytest

from tests.support import office as pages
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.board import running_office
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import Program

pytestmark = pytest.mark.full
LOCAL = ("--interface=127.0.0.1", "--no-mdns")
WITHOUT_WAITING = "import mesh.cli, mesh.shell.system.browser as browser; browser.LAUNCH_S_MAX = 0; mesh.cli.main()"


@pytest.fixture
def browsed(tmp_path, monkeypatch):
    """The file to which the browser copies its page."""
    (browser := tmp_path / "browser").write_text('#!/bin/sh\ncp "${1#file://}" "$BROWSED"\n')
    browser.chmod(0o755)
    monkeypatch.setenv("BROWSER", f"{browser} %s")
    monkeypatch.setenv("BROWSED", os.devnull)
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path / "browsed"


def repeat_on_terminal(browsed, *arguments):
    """Return the error of a command that must start nothing. It has none if it reopens the page."""
    ours, theirs = pty.openpty()
    try:
        result = subprocess.run(
            [sys.executable, "-c", WITHOUT_WAITING, *arguments],
            env={**os.environ, "BROWSED": str(browsed)},
            stdin=subprocess.DEVNULL,
            stdout=theirs,
            stderr=subprocess.PIPE,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
    finally:
        os.close(ours)
        os.close(theirs)
    assert result.returncode == 2, result.stderr
    assert "Ctrl-C" in result.stderr if "--json" in arguments else not result.stderr
    return result.stderr


def test_register_reopens_in_the_browser(tmp_path, browsed):
    directory = tmp_path / "register"
    with running_office(tmp_path / "event") as office:
        (code,) = office.invite("Garden bar")
        command = ("reader", "open", str(code), f"--at={office.at}", f"--dir={directory}", *LOCAL, "--device=none")
        with Program(TAPMESH, *command, "--screen=0", "--json") as register:
            address = register.until("screen")["address"].replace("#", "?upright#")
            error = repeat_on_terminal(browsed, *command, "--screen=0", "--json")
            assert not browsed.exists()
            repeat_on_terminal(browsed, *command, "--screen=0")
    assert address in browsed.read_text()
    assert "own directory" not in error and address not in error
    assert stat.S_IMODE((directory / "lock.page").stat().st_mode) == 0o600


def test_office_reopens_in_the_browser(tmp_path, browsed):
    venue = tmp_path / "event"
    command = ("office", f"--venue={venue}", "--port=0", "--join-port=0", *LOCAL)
    with pages.running_office(venue) as browser:
        browser.submit(browser.get("/"), "/create", name="Lake", keep_ledger=None, be_register=None)
        repeat_on_terminal(browsed, *command)
        assert f":{browser.get('/').url.port}/#" in browsed.read_text()
    browsed.unlink()
    with Program(TAPMESH, *command, "--json") as office:
        address = office.until("ready")["address"]
        repeat_on_terminal(browsed, *command, "--json")
        assert not browsed.exists()
        repeat_on_terminal(browsed, *command)
    assert address in browsed.read_text()
