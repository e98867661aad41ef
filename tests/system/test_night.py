"""`tapmesh night` with real readers, a gateway and a ledger, over two nights."""

import pytest

from tests.support.night.commands import count_and_close, night, sell, states
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.wording import NightVerdict

OFFLINE = ("--no-mdns", "--interface", HOST)


@pytest.mark.full
def test_two_nights_with_a_restart_a_dead_reader_and_a_write_off(tmp_path, stack):
    office = create_office(tmp_path / "event")
    ledger, gate = enrol(office, "Ledger", "settlement"), enrol(office, "Gate", "gateway")
    a, b, spare = (Reader(enrol(office, name, "reader"), stack) for name in ("Bar A", "Bar B", "Spare"))
    load_bootstrap_bundle(office, gate, a.directory, b.directory, spare.directory)
    gateway = stack.enter_context(start_gateway(gate, port_of(stack.enter_context(start_settlement(ledger)))))
    peer = peer_option(gateway)
    for bar in (a, b):
        bar.start(peer, nfc=False)
        sell(bar, "5")
    assert "count the drawer first" in a.request("close", "refused")["reason"]

    a.program.quit()
    a.start(peer, nfc=False)
    a.request("sale 2")
    a.request("cash", "paid")
    eventually(lambda: states(night(b.directory)) == {"Bar A": "active", "Bar B": "active", "Spare": "silent"})
    count_and_close(b, "105")
    count_and_close(a, "107")
    eventually(lambda: night(gate)["verdict"] == NightVerdict.ACCOUNTED_FOR.format(count=2, total=3))
    assert "night write-off Spare --night 1" in run(TAPMESH, "night", gate).stdout
    assert "for night 1" in run_ok(
        TAPMESH, "night", "write-off", "Spare", "--tonight", "--venue", office, *OFFLINE, peer
    )
    eventually(lambda: night(gate)["is_complete"])

    sell(a, "3")
    b.program.kill()
    eventually(lambda: night(gate)["night"] == 2)
    assert night(gate, "--night", "1")["is_complete"], "a close is durable"
    count_and_close(a, "103")
    run_ok(TAPMESH, "night", "write-off", "Spare", "--venue", office, "--reason", "stolen", *OFFLINE, peer)
    eventually(lambda: states(night(gate)) == {"Bar A": "closed", "Bar B": "not_opened", "Spare": "written_off"})
    for number, flags in (("1", ()), ("2", ("--incomplete",))):
        run_ok(TAPMESH, "night", "close", "--dir", gate, "--out", tmp_path / f"night-{number}", *flags)
    b.start(peer, nfc=False).until("closed")
    for directory in (gate, b.directory, ledger):
        assert night(directory, "--night", "2", "--wait", "40")["verdict"] == NightVerdict.COMPLETE.format(night=2)
    gateway.quit()
    assert night(gate)["is_complete"]


@pytest.mark.full
def test_bad_requests_name_their_cause(tmp_path):
    office = create_office(tmp_path / "event")
    gate = enrol(office, "Gate", "gateway")
    assert night(gate)["verdict"] == "No registers found"
    for arguments, cause in (
        ((), "no device directory"),
        ((tmp_path,), "no enrolled device"),
        ((tmp_path,), "'tapmesh join CODE'"),
        ((gate, "--night", "2"), "night 2 has not begun"),
        (("write-off", "Gate", "--venue", office, *OFFLINE), "not a reader or till"),
        (("write-off", "Bar Z", "--venue", office, *OFFLINE), "no device named"),
        (("write-off", "Gate", "--venue", office, "--reason", "a\nb", *OFFLINE), "one line"),
    ):
        result = run(TAPMESH, "night", *arguments)
        assert (result.returncode, cause in " ".join(result.stderr.split())) == (2, True), result.stderr
