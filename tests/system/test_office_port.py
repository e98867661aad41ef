"""The office and a register share a machine with their default ports."""

from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.office import OfficeBrowser
from tests.support.processes.commands import READER, TAPMESH
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, create_office, enrol

pytestmark = pytest.mark.full


@pytest.fixture
def laptop(place):
    return place.host("laptop", "hall")


def start_office(laptop, venue, *options):
    return laptop.program(TAPMESH, "office", "--venue", venue, "--no-mdns", "--interface", HOST, "--json", *options)


def read_first_page(laptop, office):
    with laptop.namespace.entered(), closing(OfficeBrowser(office.first("ready")["address"])) as browser:
        return browser.get("/").text


@pytest.mark.parametrize("order", [("office", "register"), ("register", "office")], ids="-".join)
def test_office_and_register_start_in_either_order(laptop, programs, tmp_path, order):
    bar = enrol(create_office(tmp_path / "event"), "Bar A", "reader")
    start = {
        "office": lambda: start_office(laptop, tmp_path / "event"),
        "register": lambda: laptop.program(READER, "run", "--dir", bar, "--device=none", "--screen", *LOCAL_OPTIONS),
    }
    running = {}
    for name in order:
        running[name] = programs.enter_context(start[name]())
        running[name].first("ready")
    assert "Riverside" in read_first_page(laptop, running["office"])
    with laptop.namespace.entered(), closing(HTTPConnection(HOST, 7480, timeout=DEADLINE_S)) as screen:
        screen.request("GET", "/")
        assert screen.getresponse().status == 200


def test_taken_port_is_an_error_only_if_it_was_requested(laptop, programs, tmp_path):
    first = programs.enter_context(start_office(laptop, tmp_path / "first"))
    assert first.first("ready")["address"].startswith(f"http://{HOST}:7470/")
    venue = create_office(tmp_path / "second")
    with start_office(laptop, venue, "--port=7470") as refused:
        assert refused.wait() == 2
        assert "cannot listen on port 7470" in refused.stderr.read()
    assert "Riverside" in read_first_page(laptop, programs.enter_context(start_office(laptop, venue)))
