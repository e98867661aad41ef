"""The emulator process keeps a keyed wristband's keys and settings in its image, also when it is pulled away."""

from contextlib import closing

import pytest

from mesh.payments.formats.wristband_id import KEYED_SERIAL
from reader.chips.image import load_image
from reader.chips.profile import ChipLost
from reader.chips.radio import open_radio
from reader.wristbands.provisioning import personalise_wristband
from tests.support.hardware.chips import KEYS
from tests.support.processes.commands import WRISTBAND
from tests.support.processes.programs import Program, free_udp_port

POLLS_MAX = 2000


def activate(radio):
    found = next(found for found in (radio.poll() for _ in range(POLLS_MAX)) if found is not None)
    return radio.activate(found)


@pytest.mark.full
def test_personalisation_that_was_torn_resumes_from_the_image(tmp_path):
    image, port = tmp_path / "band", free_udp_port()
    run = (WRISTBAND, "run", "--port", str(port), "--image", image, "--chip", "ntag424", "--json")
    with closing(open_radio(f"udp:127.0.0.1:{port}")) as radio:
        with Program(*run, "--tear-at-command", "16") as band:
            band.until("ready")
            with pytest.raises(ChipLost):
                personalise_wristband(activate(radio), KEYS)
            assert band.wait() == 0
        assert [bool(key.version) for key in load_image(image).state.keys] == [True, True, False, False, False]
        with Program(*run) as band:
            band.until("ready")
            assert personalise_wristband(activate(radio), KEYS)
            assert activate(radio).select().serial == KEYED_SERIAL
    state = load_image(image).state
    assert state.generation == 1 and not any(key.total_failures for key in state.keys)
