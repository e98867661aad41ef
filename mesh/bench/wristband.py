"""An in-memory wristband for `tapmesh bench tap`: the reader's chip driver wired directly to the emulator."""

from collections.abc import Callable
from typing import Final

from mesh.payments.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.payments.formats.chip_keys import KEY_NUMBERS, MASTER_BYTES, ChipKeys
from reader.card import record_of
from reader.chips.emulator import ActiveChip
from reader.chips.image import CardImage, blank_image
from reader.chips.link import ChipLink, open_driver
from reader.chips.profile import ChipProfile, WristbandContext
from reader.chips.timing import LAYOUTS, Chip
from reader.wristbands.provisioning import personalise_wristband

CARD_MAC_KEY: Final = bytes(CARD_MAC_KEY_BYTES)


def driver_for(image: CardImage, transceive: Callable[[bytes], bytes]) -> ChipProfile:
    is_type_2, is_emulated = image.chip in LAYOUTS, image.chip is Chip.ISO_DEP
    return open_driver(ChipLink(image.uid, is_type_2, transceive, lambda: True, is_emulated))


def bench_chip_keys(event: bytes) -> ChipKeys:
    masters = {number: bytes([number + 1]) * MASTER_BYTES for number in KEY_NUMBERS}
    return ChipKeys(event, masters, keys_new_wristbands=True, keyed_only=True)


def issued_image(serial: bytes, chip: Chip, sealed: bytes, *, is_keyed: bool = False) -> CardImage:
    """Return a wristband with the record `sealed`, written as a till would: with its password or its keys."""
    active, record = ActiveChip(blank_image(serial, chip)), record_of(sealed)
    driver, keys = driver_for(active.image, active.transceive), bench_chip_keys(record.event)
    if is_keyed:
        personalise_wristband(driver, keys)
    else:
        driver.select()
    driver.enter(WristbandContext(record.card, record.event, CARD_MAC_KEY, keys))
    driver.read_slots()
    driver.write_slot(0, sealed)
    return active.image
