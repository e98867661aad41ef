"""Released devices relay SUPPLEMENT and ADJUSTMENT entries, and a released settlement service acknowledges them."""

import json
from contextlib import ExitStack

import pytest

from tests.support.fiscal.processes import is_acknowledged
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import (
    Reader,
    ledger_report,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.releases import EARLY_RELEASES, unpack

DEVICES = {"ledger": ("settlement",), "gateway": ("gateway",), "near": ("reader", "till"), "far": ("reader",)}


@pytest.mark.full
@pytest.mark.proves("C11")
@pytest.mark.parametrize("release", EARLY_RELEASES)
def test_supplements_pass_through_a_released_gateway_and_ledger(tmp_path, release):
    released, office = unpack(release, tmp_path / release), tmp_path / "office"
    venue = "mesh.cli_venue:venue" if release == "13490da" else "mesh.commands.venue:venue"
    run_ok(venue, "init", office, "--name", "Old", "--zone", "north", "--per-tap-cap", "50", tree=released)
    run_ok(VENUE, "edit", "--venue", office, "--cash-rounding", "0.05")
    for name, roles in DEVICES.items():
        options = (*(f"--role={role}" for role in roles), "--venue", office, "--device", tmp_path / name)
        run_ok(venue, "enrol", name, *options, tree=released)

    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(tmp_path / "ledger", tree=released))
        gateway = stack.enter_context(start_gateway(tmp_path / "gateway", port_of(service), tree=released))
        near, far = Reader(tmp_path / "near", stack), Reader(tmp_path / "far", stack)
        near.start(peer_option(gateway), "--card-terminal", "by hand")
        near.request("float 100")
        near.request("sale 2.98")
        assert near.request("cash", "paid")["rounding_minor"] == 2
        for line, notice in (("topup 20", "armed"), ("card", "ask_terminal"), ("charged", "top_up_paid")):
            reply = near.request(line)
            while reply["notice"] != notice:
                reply = near.program.until("amber")
        near.present()
        assert near.program.until("green")["method"] == "card"
        near.remove_wristband()
        assert near.tap("sale 6.50")["balance_minor"] == 1350
        near.tap("topup 9")
        assert near.tap("void topup")["balance_minor"] == 1350
        assert near.request("count 103")["drawer"]["difference_minor"] == 0
        eventually(lambda: is_acknowledged(near.directory))

        near.program.kill()  # The far bar can get these entries only from the gateway.
        far.start(peer_option(gateway), nfc=False)
        report = ("report", far.directory, "--of", "near", "--json")
        eventually(lambda: '"z": 1' in run(TAPMESH, *report).stdout)
        day = json.loads(run_ok(TAPMESH, *report).splitlines()[0])
        assert (day["ties_out"], day["drawer"]["rounding_minor"], day["card_top_ups_minor"]) == (True, 2, 2000)

    # The first release reads its tables in separate transactions, and crashes if a new log arrives in between.
    as_released = ledger_report(tmp_path / "ledger", released)
    assert (as_released["accounts"]["venue_sales"], as_released["balanced"]) == (-650, True)
    assert as_released["accounts"]["card_liability"] == -1350
    assert not as_released["set_aside"]

    ((shift,),) = (cash["shifts"] for cash in ledger_report(tmp_path / "ledger")["cash"])
    assert (shift["expected_minor"], shift["ties_out"]) == (10_300, True), "an upgrade reads the stored supplements"
