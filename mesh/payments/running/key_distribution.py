"""Distribution of the venue's symmetric keys by a manager device.

The bundle key encrypts the log chunks that couriers carry, and the wristband key authenticates records on small chips.
Each is published in the control log as one sealed box (public-key encryption) per device.
"""

import os
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import batched
from typing import Protocol

from mesh.core.bundle_key import KEY_BYTES, SEED_BYTES, KeyName, encode_sealed_keys, key_id, open_boxes, seal_for
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError, PeerError
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, BUNDLE_GENERATION_MAX
from mesh.payments.running.device import Device
from mesh.payments.running.sealed_keys import WRISTBAND_KEY_GENERATION, load_link_seed
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.bundle_keys import BundleKeysView


class ManagerDevice(Protocol):
    """A manager's device, real or simulated."""

    @property
    def certificate(self) -> DeviceCertificate: ...

    @property
    def views(self) -> DeviceViews: ...

    async def append(self, lane: Lane, kind: Kind, body: bytes, /) -> object: ...


@dataclass(frozen=True, slots=True)
class KeyRotation:
    """A new bundle key, with the names of its recipients and of the devices for which encryption failed."""

    name: KeyName
    holders: tuple[str, ...]
    left_out: tuple[str, ...]


async def rotate(device: ManagerDevice, random_bytes: Callable[[int], bytes] = os.urandom) -> KeyRotation:
    """Generate a new bundle key and publish a sealed box for every entitled device."""
    generation = device.views.bundle_keys.generation() + 1
    if generation > BUNDLE_GENERATION_MAX:
        raise LocalError(
            "the bundle key cannot be rotated again: a manager used up its generation numbers. Revoke that manager "
            "with a cutoff before those rotations ('tapmesh venue revoke'), then rotate"
        )
    key = random_bytes(KEY_BYTES)
    name = KeyName(generation, key_id(key))
    devices = device.views.bundle_keys.entitled(device.views.devices.all())
    left_out = await publish_key(device, Kind.BUNDLE_KEY, name, key, devices, random_bytes)
    holders = sorted(certificate.name for certificate in devices if certificate.name not in left_out)
    return KeyRotation(name, tuple(holders), left_out)


async def publish_wristband_key(device: Device, key: bytes) -> None:
    """Publish the wristband key encrypted for this manager only, which distributes it later."""
    await publish_key(
        device, Kind.CARD_KEY, KeyName(WRISTBAND_KEY_GENERATION, key_id(key)), key, [device.certificate], os.urandom
    )


async def distribute_missing_keys(device: Device) -> None:
    """Run :func:`distribute_keys` with the device's link key file."""
    await distribute_keys(device, load_link_seed(device.identity))


async def distribute_keys(
    device: ManagerDevice, link_seed: bytes, random_bytes: Callable[[int], bytes] = os.urandom
) -> None:
    """Give every live device the keys that it lacks, and rotate if this manager has no safe bundle key. Idempotent.

    Old bundle keys are included: phones and files may still carry chunks that were encrypted with them.
    """
    views = device.views

    async def share(kind: Kind, view: BundleKeysView, names: Sequence[KeyName]) -> Collection[KeyName]:
        keys = open_boxes(view.boxes_for(device.certificate.serial), link_seed)
        for name in names:
            if name in keys:
                await publish_key(
                    device, kind, name, keys[name], view.without_box(name, views.devices.all()), random_bytes
                )
        return keys.keys()

    if device.certificate.serial in views.trust.revocations:
        return
    available = await share(Kind.BUNDLE_KEY, views.bundle_keys, views.bundle_keys.names())
    if views.bundle_keys.current() not in available:
        await rotate(device, random_bytes)
    document = views.venue.document()
    if document is not None and document.card_key_id is not None:
        await share(Kind.CARD_KEY, views.card_keys, [KeyName(WRISTBAND_KEY_GENERATION, document.card_key_id)])


async def publish_key(
    device: ManagerDevice,
    kind: Kind,
    name: KeyName,
    key: bytes,
    devices: Sequence[DeviceCertificate],
    random_bytes: Callable[[int], bytes] = os.urandom,
) -> tuple[str, ...]:
    """Publish a sealed box of `key` for each device. Return the names of those for which encryption failed."""
    boxes: dict[int, bytes] = {}
    left_out: list[str] = []
    for certificate in devices:
        try:
            boxes[certificate.serial] = seal_for(key, certificate.link_key, random_bytes(SEED_BYTES))
        except PeerError:
            left_out.append(certificate.name)
    for part in batched(sorted(boxes.items()), BUNDLE_BOXES_PER_ENTRY_MAX):
        await device.append(Lane.CONTROL, kind, encode_sealed_keys(name, dict(part)))
    return tuple(left_out)
