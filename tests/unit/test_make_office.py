"""`make office` builds the manual beside the running office, which depends neither on its end nor on its success."""

import sys
import threading

import pytest
import trio

from gateway.office import manual
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from tests.support.deadline import DEADLINE_S
from tests.support.office import running_office
from tools.office import FAILED, build_in_background


def wait_for_new_threads(before):
    for thread in set(threading.enumerate()) - before:
        thread.join(DEADLINE_S)


def test_help_appears_in_a_running_office(tmp_path, monkeypatch):
    site = tmp_path / "manual"
    monkeypatch.setattr(manual, "DIRECTORIES", [site])
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    with running_office(tmp_path / "event") as office:
        assert office.get("/lists").help is None
        (site / "docs/guide").mkdir(parents=True)
        (site / "docs/guide/prices-and-staff.html").write_text("<p>About prices")
        (site / "index.html").touch()
        assert office.get(office.get("/lists").help).text == "About prices"


@pytest.mark.parametrize(("status", "reported"), [(0, ""), (1, f"{FAILED}\n")])
def test_only_a_failed_build_is_reported(capfd, status, reported):
    threads = set(threading.enumerate())
    with build_in_background([sys.executable, "-c", f"print('Reading sources'); raise SystemExit({status})"]):
        wait_for_new_threads(threads)
    assert capfd.readouterr() == ("", reported)


def test_unfinished_build_stops_with_the_office(capfd):
    with build_in_background([sys.executable, "-c", "import signal; signal.pause()"]):
        pass
    assert capfd.readouterr() == ("", "")
