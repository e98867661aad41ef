"""A wristband image behind an emulated radio."""

import logging

import nfc.clf
import nfc.clf.pn532

from mesh.bench.pn532 import OnAntenna, Transport, present_chip
from reader.chips.emulator import ActiveChip
from reader.chips.profile import ChipProfile, WristbandContext
from reader.chips.radio import Radio

CARD = WristbandContext(b"\x11" * 8, b"\x22" * 4, b"m" * 16)


class Memory(ActiveChip):
    """A wristband image with an emulated chip that applies writes to it."""

    def on_antenna(self) -> OnAntenna:
        return present_chip(self)


def frontend(transport: Transport, driver: type = nfc.clf.pn532.Device) -> nfc.clf.ContactlessFrontend:
    """Build the equivalent of `ContactlessFrontend("usb")` on this transport."""
    clf = nfc.clf.ContactlessFrontend()
    log = logging.getLogger("nfc.clf.pn532")
    clf.device = driver(nfc.clf.pn532.Chipset(transport, log), log)
    return clf


def find(radio: Radio) -> ChipProfile:
    found = radio.poll()
    assert found is not None
    chip = radio.activate(found)
    chip.select()
    chip.enter(CARD)
    return chip
