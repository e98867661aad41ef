"""Real programs: a register that knows of a manager's refund does not repeat it, and lets the guest spend it."""

import json

import pytest

from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import Reader, create_office, enrol, peer_option
from tests.support.processes.programs import run_ok

pytestmark = pytest.mark.full


def test_register_says_what_a_manager_has_refunded(tmp_path, stack):
    office = create_office(tmp_path / "event")
    bar = Reader(enrol(office, "Bar", "reader", "till"), stack)
    peer = peer_option(bar.start())
    bar.request("float 0")
    bar.tap("topup 10")
    bar.tap("sale 6.50")
    history = json.loads(run_ok(TAPMESH, "cases", "find", "--dir", bar.directory, "--amount=10", "--json"))["history"]
    purchase = history["wristband"], history["taps"][-1]["name"]
    run_ok(TAPMESH, "adjust", "refund", *purchase, "4", "--venue", office, peer, "--no-mdns", "--interface=127.0.0.1")

    for command in ("void", "back 1"):
        assert (
            "already refunded EUR 4.00 of this sale, which leaves EUR 2.50" in bar.request(command, "refused")["reason"]
        )
    bar.present()
    bar.program.until("balance")
    assert bar.request("correct", "green", "red", "refused")["balance_minor"] == 7_50


@pytest.mark.parametrize("is_synced", [False, True], ids=["not on the chip", "on the chip"])
def test_register_refunds_the_cash_share_of_a_sale_whose_tap_a_manager_has_refunded(tmp_path, stack, is_synced):
    office = create_office(tmp_path / "event")
    bar = Reader(enrol(office, "Bar", "reader", "till"), stack)
    peer = peer_option(bar.start())
    bar.request("float 0")
    bar.tap("topup 10")
    bar.request("sale 8.00")
    bar.request("part 6.00")
    bar.present()
    bar.program.until("amber")
    bar.request("cash", "paid")
    bar.remove_wristband()

    def history():
        found = run_ok(TAPMESH, "cases", "find", "--dir", bar.directory, "--amount=10", "--json")
        return json.loads(found)["history"]

    def sync():
        bar.present()
        bar.program.until("balance")
        synced = bar.request("correct", "green", "red", "refused")
        bar.remove_wristband()
        return synced["balance_minor"]

    sold = history()
    purchase = sold["wristband"], sold["taps"][-1]["name"]
    run_ok(TAPMESH, "adjust", "refund", *purchase, "6", "--venue", office, peer, "--no-mdns", "--interface=127.0.0.1")
    if is_synced:
        assert sync() == 10_00

    assert bar.request("back 1")["notice"] == "only_cash"
    bar.request("cash")
    bar.present()
    assert bar.program.until("green", "red", "paid")["cash_minor"] == -2_00
    bar.remove_wristband()
    assert "refunded in full" in bar.request("back 1", "refused")["reason"]
    if not is_synced:
        assert sync() == 10_00
    assert bar.tap("sale 1.00")["balance_minor"] == 9_00
    assert history()["balance_minor"] == 9_00
    assert bar.request("count 10.00")["drawer"]["difference_minor"] == 0
