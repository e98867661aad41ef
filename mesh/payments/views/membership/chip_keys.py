"""Which wristband keys a device is entitled to, has been sent, and holds (docs/spec/wristband-keys.md).

The venue configuration names the five masters by their key ids, and CHIP_KEY entries carry them in sealed boxes.
"""

import hashlib
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from mesh.core.bundle_key import KEY_ID_BYTES, KeyName, open_boxes
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.entries.confirmation import UPDATE_ID_BYTES
from mesh.payments.formats.chip_keys import (
    FIRST_GENERATION,
    KEY_NUMBERS,
    MASTER_BYTES,
    ChipKeys,
    may_hold_chip_keys,
    sealed_name,
)
from mesh.payments.views.config.document import VenueConfig, VenueConfigView
from mesh.payments.views.membership.bundle_keys import BundleKeysView

_CONFIRMATION_DOMAIN: Final = b"tapmesh/update/key/"


@dataclass(frozen=True, slots=True)
class KeySettings:
    """The venue configuration's settings for keyed wristbands, with their defaults filled in."""

    names: tuple[KeyName, ...] = ()
    """The names of the masters, by key number. Empty until keys are first distributed."""
    distributed: int = 0
    """The newest generation that readers are sent, or 0."""
    active: int = 0
    """The generation to which wristbands move, or 0 if keys were never on."""
    is_on: bool = False
    keyed_only: bool = False
    in_bulk: bool = False
    """True if only the office personalises wristbands, so that tills get a reader's keys."""

    @classmethod
    def of(cls, config: VenueConfig | None) -> KeySettings:
        if config is None or (ids := config.chip_key_ids) is None:
            return cls()
        active, is_on = config.key_generation or 0, bool(config.keyed_wristbands)
        return cls(
            tuple(sealed_name(number, ids[number * KEY_ID_BYTES :][:KEY_ID_BYTES]) for number in KEY_NUMBERS),
            distributed=max(config.key_generation_sent or FIRST_GENERATION, active),
            active=active,
            is_on=is_on,
            keyed_only=is_on and bool(config.keyed_only),
            in_bulk=bool(config.keyed_in_bulk),
        )

    def entitlement(self, roles: frozenset[Role]) -> range:
        """Return the numbers of the masters that a device with these roles is sent."""
        if not self.names or not may_hold_chip_keys(roles):
            return range(0)
        return KEY_NUMBERS if self._personalises(roles) else range(FIRST_GENERATION, self.distributed + 1)

    def needed(self, roles: frozenset[Role]) -> range:
        """Return the numbers of the masters without which such a device declines some wristbands now."""
        if not may_hold_chip_keys(roles):
            return range(0)
        return KEY_NUMBERS if self.is_on and self._personalises(roles) else range(FIRST_GENERATION, self.active + 1)

    def _personalises(self, roles: frozenset[Role]) -> bool:
        return Role.TILL in roles and not self.in_bulk


def sent_keys(view: BundleKeysView, settings: KeySettings, serial: int) -> set[int]:
    """Return the numbers of the masters that were sealed for a device, even in entries that are no longer trusted."""
    names = {name for name, _ in view.boxes_for(serial)}
    return {number for number, name in enumerate(settings.names) if name in names}


def confirmation_ids(settings: KeySettings, numbers: Collection[int]) -> set[int]:
    """Return the ids with which a CONFIRMATION entry says that a device has decrypted these masters."""
    digests = (hashlib.sha256(_CONFIRMATION_DOMAIN + settings.names[number].key_id).digest() for number in numbers)
    return {int.from_bytes(digest[:UPDATE_ID_BYTES]) for digest in digests}


class ChipKeyring:
    """One device's wristband keys. They are decrypted again only after the configuration or the boxes have changed."""

    def __init__(
        self, venue: VenueConfigView, view: BundleKeysView, device: DeviceCertificate, link_seed: Callable[[], bytes]
    ) -> None:
        self._venue, self._view, self._device, self._link_seed = venue, view, device, link_seed
        self._cached: tuple[VenueConfig, int, ChipKeys] | None = None

    def current(self) -> ChipKeys | None:
        """Return the keys and settings, or None if the event is not known to have keys."""
        config, entries, cached = self._venue.document(), self._view.entry_count, self._cached
        if config is None or config.chip_key_ids is None:
            return None
        if cached is None or cached[0] is not config or cached[1] != entries:
            self._cached = cached = config, entries, self._decrypt(config)
        return cached[2]

    def missing(self) -> list[int]:
        """Return the numbers of the masters that this device needs but lacks."""
        keys, needed = self.current(), KeySettings.of(self._venue.document()).needed(self._device.roles)
        return [] if keys is None else [number for number in needed if number not in keys.masters]

    def confirmation_ids(self) -> set[int]:
        keys = self.current()
        return set() if keys is None else confirmation_ids(KeySettings.of(self._venue.document()), keys.masters)

    def _decrypt(self, config: VenueConfig) -> ChipKeys:
        settings = KeySettings.of(config)
        boxes = self._view.boxes_for(self._device.serial)
        secrets = open_boxes(boxes, self._link_seed()) if boxes else {}
        masters = {
            number: secrets[name][:MASTER_BYTES] for number, name in enumerate(settings.names) if name in secrets
        }
        return ChipKeys(config.event, masters, settings.active or FIRST_GENERATION, settings.is_on, settings.keyed_only)
