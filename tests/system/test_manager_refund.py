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
