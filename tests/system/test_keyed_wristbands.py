"""Keyed wristbands with the real programs, over nfcpy."""

from contextlib import contextmanager

import pytest

from tests.support.hardware.keyed_acceptance import run_acceptance
from tests.support.processes.commands import TAPMESH, WRISTBAND
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, peer_option
from tests.support.processes.programs import Program, free_udp_port, run_ok
from tests.support.releases import unpack

pytestmark = pytest.mark.full


class UdpAntenna:
    def __init__(self):
        self.port = free_udp_port()
        self.device = f"udp:{HOST}:{self.port}"

    @contextmanager
    def presenting(self, image):
        with Program(WRISTBAND, "run", "--port", str(self.port), "--image", image, "--json", "--no-waiting") as chip:
            chip.until("ready")
            yield


@pytest.mark.soak  # CI runs the same acceptance over PC/SC.
@pytest.mark.proves("C10")
def test_keyed_wristbands_resist_phones_copies_and_a_stolen_reader(tmp_path, stack):
    run_acceptance(tmp_path, stack, (UdpAntenna(), UdpAntenna()))


@pytest.mark.proves("C11")
def test_a_released_reader_sells_and_syncs_at_a_keyed_event_but_declines_keyed_wristbands(tmp_path, stack):
    venue = create_office(tmp_path / "event")
    run_ok(TAPMESH, "venue", "keys", "on", "--venue", venue)
    till = Reader(enrol(venue, "Till", "reader", "till"), stack)
    old = Reader(enrol(venue, "Old", "reader"), stack, unpack("73e99c44", tmp_path / "released"))
    run_ok(WRISTBAND, "new", tmp_path / "keyed", "--chip", "ntag424")
    till.start()
    for band in ("keyed", "unkeyed"):
        assert till.tap("topup 20", band)["balance_minor"] == 2000
    old.start(peer_option(till.program)).first("in_step")
    assert old.tap("sale 5", "keyed", ("green", "red", "not_ours"))["event"] == "not_ours"
    assert old.tap("sale 5", "unkeyed")["balance_minor"] == 1500
    assert till.tap("sale 1", "keyed")["balance_minor"] == 1900
