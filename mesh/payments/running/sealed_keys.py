"""Decryption of the symmetric keys that a manager published for this device.

Each key is a sealed box for the X25519 key derived from the device's link key (docs/adr/0070).
"""

from typing import Final

from mesh.core.bundle_key import KeyName, open_boxes
from mesh.payments.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.bundle_keys import BundleKeysView
from mesh.shell.identity.keys import LINK_KEY_FILE, Identity, load_private_key
from mesh.shell.system.alerts import Alert

WRISTBAND_KEY_GENERATION: Final = 1
"""The wristband key is never rotated during an event, because that would invalidate every wristband."""
MISSING_KEY_ALERT: Final = Alert(
    "wristband keys",
    "a wristband key has not arrived, so this device declines some keyed wristbands or cannot personalise new ones",
    "run 'tapmesh venue publish' at the office, then let this device sync or send a courier",
    blocking=True,
)


def decrypt_keys(identity: Identity, view: BundleKeysView) -> dict[KeyName, bytes]:
    """Return every generation of a key that this device can decrypt."""
    boxes = view.boxes_for(identity.certificate.serial)
    return open_boxes(boxes, load_link_seed(identity)) if boxes else {}


def load_link_seed(identity: Identity) -> bytes:
    """Read the private seed of the device's link key, which opens its boxes."""
    return load_private_key(identity.directory / LINK_KEY_FILE).private_bytes_raw()


def load_wristband_mac_key(identity: Identity, views: DeviceViews, document: VenueConfig) -> bytes | None:
    """Return the MAC key for records on small chips, if available. Older venue configurations contain it directly."""
    if document.card_key_id is None:
        return document.card_mac_key
    key = decrypt_keys(identity, views.card_keys).get(KeyName(WRISTBAND_KEY_GENERATION, document.card_key_id))
    return None if key is None else key[:CARD_MAC_KEY_BYTES]
