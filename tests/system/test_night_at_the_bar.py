"""What staff type and see of nights, at real registers."""

import json

import pytest

from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, load_bootstrap_bundle, peer_option
from tests.support.processes.programs import Program, eventually, run, run_ok

pytestmark = pytest.mark.full


def status(directory):
    document = json.loads(run(TAPMESH, "status", directory, "--json").stdout)
    return document["night"], document["night_closed"], document["event_ended"]


def test_staff_close_reopen_and_open_nights(tmp_path, stack):
    office = create_office(tmp_path / "event")
    a, b = (Reader(enrol(office, name, "reader"), stack) for name in ("Bar A", "Bar B"))
    load_bootstrap_bundle(office, a.directory, b.directory)
    peer = peer_option(a.start("--card-terminal", "by hand", nfc=False))
    b.start(peer, nfc=False)
    b.request("float 10")
    assert "count the drawer first" in b.request("close", "refused")["reason"]
    b.request("count 10", "report")
    assert "night 1 is already open" in a.request("open", "refused")["reason"]

    a.request("sale 5")
    a.request("card")
    assert "card payment has no result" in a.request("close", "refused", "closed")["reason"]
    a.request("charged", "paid")
    assert a.request("close", "closed")["night"] == 1
    for line in ("float", "float abc"):
        a.request(line, "refused")
    assert status(a.directory) == (1, True, False), "a refused float opens nothing"

    a.request("sale 2")
    a.request("card")
    a.program.request("charged", "night")
    a.program.kill()
    assert status(a.directory) == (1, False, False), "a sale reopens the night"
    a.start(peer_option(b.program), nfc=False)
    a.request("close", "closed")
    assert a.request("float 100", "drawer")["night"] == 2

    eventually(lambda: json.loads(run(TAPMESH, "night", b.directory, "--json").stdout)["night"] == 2)
    closed = b.request("close", "closed")
    assert (closed["night"], closed["current_night"]) == (1, 2)
    assert b.request("status", "status")["night"] == 2

    b.request("close", "closed")
    network = ("--no-mdns", "--interface", HOST, peer_option(b.program))
    assert "ends with night 2" in run_ok(TAPMESH, "night", "end-event", "--venue", office, *network)
    eventually(lambda: status(b.directory) == (3, False, True))
    assert "event has ended" in b.request("open", "refused")["reason"]
    assert "event has ended" in run(TAPMESH, "status", b.directory).stdout


def test_count_closes_a_stalls_night_and_float_opens_the_next(tmp_path):
    stall = tmp_path / "stall"
    with Program(
        TAPMESH, "stall", "open", stall, "--name", "Tea", "--no-browser", "--screen", "0", "--json"
    ) as program:
        program.until("screen")
        for night in (1, 2):
            assert program.request("float 10", "drawer")["night"] == night
            assert program.request("count 10", "closed")["night"] == night
            report = json.loads(run(TAPMESH, "night", stall, "--json").stdout)
            assert (report["night"], report["is_complete"]) == (night, True)
