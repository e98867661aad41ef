"""What a manager's device decides for the venue: VENUE_CHANGE, DEVICE, BUNDLE_KEY and CARD_KEY."""

from __future__ import annotations

from typing import Final

from mesh.core.bundle_key import SealedKeys, decode_sealed_keys
from mesh.core.certificate import parse_device_certificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.automerge_change import Change, parse_change
from mesh.entries.definition import Meaning, Shown, device_shown

_MANAGER: Final = frozenset({Role.MANAGER})


def _change(change: Change) -> dict[str, Shown]:
    return {"change": change.hash.hex(), "change_seq": change.seq, "operations": change.operations}


def _sealed_keys(sealed: SealedKeys) -> dict[str, Shown]:
    holders: list[Shown] = [str(serial) for serial in sealed.boxes]
    return {"generation": sealed.name.generation, "key_id": sealed.name.key_id.hex(), "sealed_for": holders}


VENUE_CHANGE: Final = Meaning(Kind.VENUE_CHANGE, Lane.CONTROL, lambda body, root: parse_change(body), _change, _MANAGER)
DEVICE: Final = Meaning(Kind.DEVICE, Lane.CONTROL, parse_device_certificate, device_shown, _MANAGER)
BUNDLE_KEY: Final = Meaning(
    Kind.BUNDLE_KEY, Lane.CONTROL, lambda body, root: decode_sealed_keys(body), _sealed_keys, _MANAGER
)
CARD_KEY: Final = Meaning(
    Kind.CARD_KEY, Lane.CONTROL, lambda body, root: decode_sealed_keys(body), _sealed_keys, _MANAGER
)
