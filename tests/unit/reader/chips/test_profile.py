"""Behaviour that all chip profiles share, tested against the chip models."""

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.chips.image import blank_image
from reader.chips.profile import ChipLost
from reader.chips.timing import LAYOUTS, Chip
from tests.support.hardware.chips import Band


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("chip", [Chip.NTAG215, Chip.NTAG216, Chip.NTAG424])
@pytest.mark.parametrize(("operation", "old", "new"), [(Operation.TOP_UP, 0, 650), (Operation.SALE, 2000, 1350)])
def test_tap_torn_at_any_byte_leaves_a_usable_wristband(chip, operation, old, new):
    band = Band(blank_image(b"serial 1", chip))
    if old:
        band.tap(Operation.TOP_UP, old)
    password_bytes = 0 if old else 12  # The first tap on an NTAG21x also sets its password.
    total = 24 + password_bytes if chip in LAYOUTS else SIGNED_RECORD_BYTES
    for count in range(1, total + 1):
        torn = Band(band.image, left=count)
        with pytest.raises(ChipLost):
            torn.tap(operation, 650)
        torn.left = 10_000
        balance = torn.balance()
        assert balance in ({new} if count == total else {old, new})
        torn.tap(Operation.TOP_UP, 100)
        assert torn.balance() == balance + 100
