"""A real register that is revoked while it sells."""

import json

import pytest

from mesh.core.kinds import Kind
from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.commands import DEVICE, DOCTOR, TAPMESH, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, peer_option, stop
from tests.support.processes.nodes import until_linked
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import run, run_ok
from tests.support.wording import Headline

__all__ = ["hold_panels"]

HAND_IN = "tapmesh device load DIRECTORY"


def count_sales(directory):
    stored = inspect_directory(directory)
    return sum(seen.entry.kind == Kind.SALE for log in stored.logs() for seen in stored.entries(log))


def assert_reports_revocation(directory):
    warnings = json.loads(run(TAPMESH, "status", "--dir", directory, "--json").stdout)["warnings"]
    (warning,) = (warning for warning in warnings if "revoked" in warning["code"])
    assert warning["blocking"] and HAND_IN in warning["todo"]
    doctor = run(DOCTOR, "--dir", directory, "--json")
    assert doctor.returncode and doctor.stdout.count(HAND_IN) == 1


@pytest.mark.proves("M7")
@pytest.mark.full
def test_register_closes_stays_closed_and_hands_in_its_sales(tmp_path, programs, require_program):
    office = create_office(tmp_path / "event")
    lost, peer = (Reader(enrol(office, name, "reader", "till"), programs) for name in ("Lost", "Peer"))
    lost.start("--screen", "0", peer_option(peer.start(nfc=False)))
    (lost.directory / "device.toml").write_text("network = false\n")  # Spares `doctor` the network survey.
    until_linked(lost.program, "Peer")
    browser = programs.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    lost.request("float 50", "drawer")
    lost.request("sale 5")
    lost.request("cash", "paid")
    lost.request("sale 7")
    staff = Fingers(browser.open((lost.directory / "screen.html").as_uri(), 800, 480))
    staff.sees("plain", Headline.TO_PAY)

    run_ok(VENUE, "revoke", "Lost", "--venue", office, "--cut", "none")
    load_bootstrap_bundle(office, peer.directory)
    assert HAND_IN in lost.program.until("refused")["reason"]
    staff.reads("was cancelled and not charged")
    expire_panels()
    staff.sees("amber", "CLOSED")
    staff.reads(HAND_IN)
    for order in ("cash", "card", "sale 5", "topup 20", "void", "refund 5"):
        assert "revoked" in lost.request(order).get("reason", ""), order
    assert_reports_revocation(lost.directory)

    lost.program.kill()
    assert_reports_revocation(lost.directory)
    lost.start()
    assert HAND_IN in lost.request("sale 5")["reason"]
    stop(lost.program)
    run_ok(DEVICE, "load", lost.directory, "--dir", office)
    assert count_sales(office / "manager") == count_sales(lost.directory) == 1
