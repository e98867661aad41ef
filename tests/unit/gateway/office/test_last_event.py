"""An office that is started in another directory offers the event that was used last."""

import os
import pty
import subprocess
import sys

import pytest

from mesh.office.location import remember_venue
from tests.support.guest_page import create_office
from tests.support.office import running_office
from tests.support.processes.programs import eventually


@pytest.fixture
def venue(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with running_office(venue := tmp_path / "festival") as browser:
        browser.submit(browser.get("/"), "/create", name="<Riverside>", keep_ledger=None, be_register=None)
    return venue


def test_last_event_is_offered_by_name_and_opens_with_its_sharing(venue, tmp_path):
    with running_office(venue) as browser:
        browser.submit(browser.get("/team"), "/team/share", address="127.0.0.1")
        assert browser.office.sharing.url
    with running_office(tmp_path / "event") as browser:
        first = browser.first_page
        assert first.text.index("Open <Riverside>") < first.text.index("Event name")
        assert browser.submit(first, "/create/open").url.path == "/"
        assert browser.office.sharing.url
        browser.confirm(browser.submit(browser.get("/lists"), "/lists/prices", list=b"product,price\nTea,2\n"))
        assert browser.submit(first, "/create").url.path == "/"
    assert not (tmp_path / "event").exists()
    with running_office(venue) as browser:
        assert "Tea" in browser.get("/lists").text


def test_event_that_another_office_has_open_is_refused_and_a_new_one_can_be_created(venue, tmp_path):
    with running_office(tmp_path / "event") as browser, running_office(venue) as other:
        assert f"{other.origin}/#{other.token}" in browser.get("/").links
        refused = browser.submit(browser.first_page, "/create/open")
        assert "already running" in refused.text
        browser.submit(refused, "/create", name="Lake", keep_ledger=None, be_register=None)
        assert browser.office.venue == tmp_path / "event"
        assert "Lake" in browser.get("/").text


def test_only_the_event_that_was_offered_is_opened(venue, tmp_path):
    other, _ = create_office(tmp_path / "other")
    remember_venue(venue)
    with running_office(tmp_path / "event") as browser:
        remember_venue(other)
        assert "Nothing was opened" in browser.submit(browser.first_page, "/create/open").text
        other.rename(tmp_path / "moved")
        assert "/create/open" not in dict(browser.get("/").forms)


@pytest.mark.full
@pytest.mark.parametrize(("is_terminal", "options"), [(True, []), (True, ["--json"]), (False, [])])
def test_browser_opens_only_for_a_person_at_a_terminal(tmp_path, is_terminal, options):
    opened = tmp_path / "opened"
    script = (
        "import pathlib, gateway.office.cli as cli;"
        f"cli.open_in_browser = pathlib.Path({str(opened)!r}).write_text;"
        "cli.office()"
    )
    loopback = ("--port=0", "--join-port=0", "--no-mdns", "--interface=127.0.0.1")
    ours, theirs = pty.openpty() if is_terminal else os.pipe()
    command = [sys.executable, "-c", script, f"--venue={tmp_path / 'event'}", *loopback, *options]
    with os.fdopen(ours) as output, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=theirs) as office:
        os.close(theirs)
        try:
            first_line = output.readline()
            if is_terminal and not options:
                assert "Keep this window open" in output.readline() + output.readline()
                eventually(lambda: opened.exists() and opened.read_text() == first_line.split()[-1])
        finally:
            office.terminate()
    assert office.returncode == 0
    assert opened.exists() == (is_terminal and not options)
