"""A cloned wristband, from the double spend to its next sale in the ledger, with the real programs."""

import json
import shutil

import pytest

from tests.support.processes.commands import SETTLEMENT, TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import eventually, run, run_ok

pytestmark = pytest.mark.full


def cases_at(directory):
    return json.loads(run_ok(TAPMESH, "cases", "list", "--dir", directory, "--json"))["cases"]


def resolutions(*directories):
    return [case["resolution"] for directory in directories for case in cases_at(directory)]


def clone_and_spend(bar, offline, image):
    """Top up 50.00. Then the guest spends 2.00 at `bar`, and a clone spends 3.00 at `offline`."""
    bar.tap("topup 50", image)
    shutil.copy(bar.directory.with_name(image), bar.directory.with_name(f"{image} copy"))
    assert bar.tap("sale 2", image)["event"] == offline.tap("sale 3", f"{image} copy")["event"] == "green"


@pytest.mark.proves("C3")
def test_unblocked_wristband_pays_and_credited_guest_is_paid(tmp_path, stack):
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "limits", "--venue", office, "--ceiling", "5")
    bar, other = (
        Reader(enrol(office, "Bar A", "reader", "till"), stack),
        Reader(enrol(office, "Bar B", "reader"), stack),
    )
    gate, ledger = enrol(office, "Gate", "gateway"), enrol(office, "Settlement", "settlement")
    load_bootstrap_bundle(office, bar.directory, other.directory, gate)
    gateway = stack.enter_context(start_gateway(gate, port_of(stack.enter_context(start_settlement(ledger)))))
    bar.start(peer_option(gateway))
    other.start()
    clone_and_spend(bar, other, "first")
    other.program.quit()
    other.start(peer_option(gateway))
    eventually(lambda: resolutions(bar.directory, gate, ledger) == [None] * 3)
    assert bar.tap("sale 1", "first")["reason"] == "held"

    (case,) = cases_at(ledger)
    shown = run_ok(TAPMESH, "cases", "show", case["wristband"], "--dir", bar.directory)
    assert all(text in shown for text in ("Bar A", "Bar B", "sale EUR 2.00", "sale EUR 3.00", "EUR 3.00 at risk"))
    run_ok(TAPMESH, "cases", "export", case["id"], "--dir", ledger, "--out", tmp_path / "proof")
    assert "Valid" in run_ok(TAPMESH, "cases", "verify", tmp_path / "proof", "--root", office / "authority/root.pem")

    network = ("--venue", office, peer_option(gateway), "--no-mdns", "--interface", HOST)
    decided = run_ok(TAPMESH, "cases", "resolve", case["wristband"], "unblock", "--keep", "bar a", *network)
    assert "can pay again" in decided and "Published" in decided and "WARNING" not in decided
    eventually(lambda: resolutions(bar.directory, other.directory, ledger) == ["unblocked"] * 3)
    other.program.kill()
    other.start(peer_option(gateway)).until("met")
    assert other.tap("sale 1", "first copy")["reason"] == "copy"
    green = other.tap("sale 47", "first")  # Above the ceiling and the uncredited account, so the ledger must approve.
    assert (green["event"], green["balance_minor"]) == ("green", 100)
    eventually(lambda: ledger_report(ledger)["sales_minor"] == 5200)
    refused = run(TAPMESH, "cases", "resolve", case["id"], "unblock", "--keep", "Bar B", *network)
    assert refused.returncode == 2 and "pay the same money twice" in refused.stderr

    other.program.quit()
    other.start()
    clone_and_spend(bar, other, "second")
    other.program.quit()
    other.start(peer_option(gateway))
    eventually(lambda: resolutions(gate) == [None, "unblocked"])
    number = cases_at(gate)[0]["wristband"]
    assert f"'reissue {number}' moves its EUR 48.00" in run_ok(
        TAPMESH, "cases", "resolve", number, "credit", "--keep", "Bar A", *network
    )
    eventually(lambda: "credited" in resolutions(bar.directory))
    bar.present("second")
    bar.program.until("objection")
    bar.remove_wristband()
    assert bar.replace(f"reissue {number}", "new")["balance_minor"] == 4800

    eventually(lambda: 4800 in [wristband["left_minor"] for wristband in ledger_report(ledger)["left"]])
    accounts = ledger_report(ledger)["accounts"]
    assert (accounts["borne_by_venue"], accounts["loss"], accounts["card_liability"]) == (600, 0, -4900)
    run_ok(SETTLEMENT, "verify", "--dir", ledger)
