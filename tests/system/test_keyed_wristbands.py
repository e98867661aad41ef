"""Keyed wristbands with the real programs, over nfcpy."""

from contextlib import contextmanager

import pytest

from tests.support.hardware.keyed_acceptance import run_acceptance
from tests.support.processes.commands import WRISTBAND
from tests.support.processes.deployment import HOST
from tests.support.processes.programs import Program, free_udp_port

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
