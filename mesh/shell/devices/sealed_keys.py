"""How a device gets at keys that the venue sealed for it.

The private half stays in the device's link key file: a box is for the X25519 key that belongs to it (docs/adr/0070).
"""

from __future__ import annotations

from typing import Final

from mesh.core.bundle_key import KeyName, open_boxes
from mesh.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.shell.identity.keys import LINK_KEY_FILE, Identity, load_private_key
from mesh.views.config.document import VenueConfig
from mesh.views.device_views import DeviceViews
from mesh.views.membership.bundle_keys import BundleKeysView

WRISTBAND_KEY_GENERATION: Final = 1
"""The key for small chips is never changed during an event: every wristband would be worthless."""


def decrypt_keys(identity: Identity, view: BundleKeysView) -> dict[KeyName, bytes]:
    """Every generation of a key that this device has a good box of."""
    boxes = view.boxes_for(identity.certificate.serial)
    return open_boxes(boxes, load_link_seed(identity)) if boxes else {}


def load_link_seed(identity: Identity) -> bytes:
    """Read the private seed of the device's link key, which opens its boxes."""
    return load_private_key(identity.directory / LINK_KEY_FILE).private_bytes_raw()


def load_wristband_mac_key(identity: Identity, views: DeviceViews, document: VenueConfig) -> bytes | None:
    """The key for records on small chips: in an older document itself, else in this device's box; None without one."""
    if document.card_key_id is None:
        return document.card_mac_key
    key = decrypt_keys(identity, views.card_keys).get(KeyName(WRISTBAND_KEY_GENERATION, document.card_key_id))
    return None if key is None else key[:CARD_MAC_KEY_BYTES]
