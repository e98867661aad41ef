"""Configuration, certificates and keys that only managers may publish."""

from typing import Final

from mesh.core.bundle_key import SealedKeys, decode_sealed_keys
from mesh.core.certificate import parse_device_certificate
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.automerge_change import Change, parse_change
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition, WithRoot, show_device


def _show_change(change: Change) -> dict[str, DisplayValue]:
    return {"change": change.hash.hex(), "change_seq": change.seq, "operations": change.operations}


def _show_sealed_keys(sealed: SealedKeys) -> dict[str, DisplayValue]:
    holders: list[DisplayValue] = [str(serial) for serial in sealed.boxes]
    return {"generation": sealed.name.generation, "key_id": sealed.name.key_id.hex(), "sealed_for": holders}


VENUE_CHANGE: Final = EntryDefinition(Kind.VENUE_CHANGE, Lane.CONTROL, parse_change, _show_change, MANAGERS)
DEVICE: Final = EntryDefinition(Kind.DEVICE, Lane.CONTROL, WithRoot(parse_device_certificate), show_device, MANAGERS)
BUNDLE_KEY: Final = EntryDefinition(Kind.BUNDLE_KEY, Lane.CONTROL, decode_sealed_keys, _show_sealed_keys, MANAGERS)
CARD_KEY: Final = EntryDefinition(Kind.CARD_KEY, Lane.CONTROL, decode_sealed_keys, _show_sealed_keys, MANAGERS)
CHIP_KEY: Final = EntryDefinition(Kind.CHIP_KEY, Lane.CONTROL, decode_sealed_keys, _show_sealed_keys, MANAGERS)
