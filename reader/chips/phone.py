"""What a phone can do to an emulated wristband: the chip's own commands, without a key or password."""

from reader.chips import ntag21x
from reader.chips.emulator import ActiveChip
from reader.chips.image import BadImage, CardImage
from reader.chips.iso_dep import SLOTS, IsoDepChip
from reader.chips.profile import ChipRefused
from reader.chips.timing import LAYOUTS


def require_readable(image: CardImage) -> None:
    """Try to read the slots, and raise :class:`BadImage` if the chip refuses."""
    chip, layout = ActiveChip(image), LAYOUTS.get(image.chip)
    try:
        if layout is None:
            _open(chip).read_slots()
        elif len(chip.transceive(bytes([ntag21x.FAST_READ, layout.first, layout.config]))) == len(ntag21x.ACK):
            raise ChipRefused("NAK")
    except ChipRefused as error:
        raise BadImage(f"a phone cannot read this wristband: {_protection(image)}") from error


def erased(image: CardImage) -> CardImage:
    """Return the image with blank slots, or raise :class:`BadImage` if the chip refuses."""
    chip, layout = ActiveChip(image), LAYOUTS.get(image.chip)
    try:
        if layout is None:
            driver = _open(chip)
            for index in range(SLOTS):
                driver.write_slot(index, bytes(driver.capacity))
        else:
            for page in range(layout.first, layout.first + SLOTS * ntag21x.SLOT_PAGES):
                if chip.transceive(bytes([ntag21x.WRITE, page]) + bytes(ntag21x.PAGE_BYTES)) != ntag21x.ACK:
                    raise ChipRefused("NAK")
    except ChipRefused as error:
        raise BadImage(f"a phone cannot erase this wristband: {_protection(image)}") from error
    return chip.image.remembering(image.memory)


def _open(chip: ActiveChip) -> IsoDepChip:
    driver = IsoDepChip(chip.image.uid, chip.transceive)
    driver.select()
    return driver


def _protection(image: CardImage) -> str:
    return "it is keyed" if image.is_keyed else "it is locked, or has a password"
