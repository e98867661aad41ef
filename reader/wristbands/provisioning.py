"""Whole operations on an activated chip: read it, personalise it, or return it to its factory state.

Each may raise :class:`ChipLost`, after which the same call on the next activation resumes, or :class:`ChipRefused`.
"""

from mesh.messages import _
from mesh.payments.formats.chip_keys import ChipKeys
from mesh.payments.formats.wristband_id import card_id
from reader.chips.ntag424 import NOT_FACTORY_STATE, Ntag424Chip
from reader.chips.profile import ChipIdentity, ChipProfile, ChipRefused, WristbandContext
from reader.wristbands.terms import VenueTerms


def wristband_context(terms: VenueTerms, chip: ChipIdentity) -> WristbandContext:
    card = card_id(terms.card_id_key, chip.uid, chip.serial)
    return WristbandContext(card, terms.event, terms.card_mac_key, terms.chip_keys)


def read_wristband(chip: ChipProfile, terms: VenueTerms | None) -> tuple[ChipIdentity, tuple[bytes, bytes]]:
    """Identify and authenticate a chip, and return its identity and both slots."""
    identity = chip.select()
    chip.enter(None if terms is None else wristband_context(terms, identity))
    return identity, chip.read_slots()


def personalise_wristband(chip: ChipProfile, keys: ChipKeys) -> bool:
    """Give a blank NTAG 424 DNA the event's keys. Return False if it has them already."""
    chip.select()
    chip = _require_keys(chip)
    if chip.generation is not None:
        chip.check_key_versions(keys)
        chip.enter(WristbandContext(b"", keys.event, None, keys))
        return False
    chip.read_slots()
    if chip.has_record:
        raise ChipRefused(_("this wristband is in use without keys: a till can move its balance to a keyed one"))
    if chip.obstacle is not None:
        raise ChipRefused(NOT_FACTORY_STATE)
    chip.personalise(keys)
    return True


def refuse_foreign_keys(chip: ChipProfile, keys: ChipKeys) -> None:
    """Refuse a chip whose keys are neither the factory's nor this event's, without a failed authentication."""
    chip.select()
    _require_keys(chip).check_key_versions(keys)


def reset_wristband(chip: ChipProfile, keys: ChipKeys) -> bool:
    """Erase an NTAG 424 DNA and restore its factory keys. Return False if it was in that state already.

    Call :func:`read_wristband` first, and check the balance: this function does not.
    """
    return _require_keys(chip).reset(keys)


def _require_keys(chip: ChipProfile) -> Ntag424Chip:
    if not (isinstance(chip, Ntag424Chip) and chip.supports_keys):
        raise ChipRefused(_("use an NTAG 424 DNA: this wristband's chip does not support keys"))
    return chip
