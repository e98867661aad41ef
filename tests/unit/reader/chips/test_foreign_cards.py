"""What staff are told about a chip that rejects the first command."""

import pytest

from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import ChipRefused


@pytest.mark.parametrize("status", ["6a82", "6d00", "6e00", "6999"])
def test_bank_card_or_phone_is_not_called_faulty(status):
    with pytest.raises(ChipRefused, match=r"^this is not an event wristband$"):
        Ntag424Chip(b"\x08abc", lambda command: bytes.fromhex(status)).select()


@pytest.mark.parametrize("status", ["6581", ""])
def test_failing_chip_is_called_faulty(status):
    with pytest.raises(ChipRefused, match="is faulty"):
        Ntag424Chip(bytes(7), lambda command: bytes.fromhex(status)).select()
