"""How a manager's device gives others the bundle key and the key for small chips."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Protocol

from mesh.core.bundle_key import (
    KEY_BYTES,
    SEED_BYTES,
    KeyName,
    encode_sealed_keys,
    key_id,
    open_boxes,
    seal_for,
)
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError, PeerError
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, BUNDLE_GENERATION_MAX
from mesh.shell.devices.device import Device
from mesh.shell.devices.sealed_keys import WRISTBAND_KEY_GENERATION, load_link_seed
from mesh.views.device_views import DeviceViews
from mesh.views.membership.bundle_keys import BundleKeysView


class ManagerDevice(Protocol):
    """A manager's device, real or simulated."""

    @property
    def certificate(self) -> DeviceCertificate: ...

    @property
    def views(self) -> DeviceViews: ...

    async def append(self, lane: Lane, kind: Kind, body: bytes, /) -> object: ...


class KeyGenerationsExhausted(LocalError):
    """The venue's bundle key was rotated as often as its number allows; nothing was changed."""


@dataclass(frozen=True, slots=True)
class KeyRotation:
    """A new generation of the bundle key: who can open it, and enrolled devices for which nothing could be sealed."""

    name: KeyName
    holders: tuple[str, ...]
    left_out: tuple[str, ...]


async def rotate(device: ManagerDevice, random_bytes: Callable[[int], bytes] = os.urandom) -> KeyRotation:
    """Draw a new key, and publish a box of it for each live device as this manager."""
    generation = device.views.bundle_keys.generation() + 1
    if generation > BUNDLE_GENERATION_MAX:
        raise KeyGenerationsExhausted(
            "the bundle key cannot be rotated again: a manager used up its numbers. Revoke that manager with a cut "
            "before it did so ('tapmesh venue revoke'), then rotate"
        )
    key = random_bytes(KEY_BYTES)
    name = KeyName(generation, key_id(key))
    devices = device.views.bundle_keys.entitled(device.views.devices.all())
    left_out = await _publish_key(device, Kind.BUNDLE_KEY, name, key, devices, random_bytes)
    holders = sorted(certificate.name for certificate in devices if certificate.name not in left_out)
    return KeyRotation(name, tuple(holders), left_out)


async def publish_wristband_key(device: Device, key: bytes) -> None:
    """Seal the key for small chips, whose name is in the venue document, for this manager to hand on."""
    await _publish_key(
        device, Kind.CARD_KEY, KeyName(WRISTBAND_KEY_GENERATION, key_id(key)), key, [device.certificate], os.urandom
    )


async def distribute_missing_keys(device: Device) -> None:
    """Run :func:`distribute_keys` with the device's link key file."""
    await distribute_keys(device, load_link_seed(device.identity))


async def distribute_keys(
    device: ManagerDevice, link_seed: bytes, random_bytes: Callable[[int], bytes] = os.urandom
) -> None:
    """Give every live device the keys that it lacks, and rotate if this manager has no safe bundle key. Idempotent.

    Old bundle keys are included: phones and files may still carry parcels that were sealed under them.
    """
    views = device.views

    async def share(kind: Kind, view: BundleKeysView, names: Sequence[KeyName]) -> Collection[KeyName]:
        keys = open_boxes(view.boxes_for(device.certificate.serial), link_seed)
        for name in names:
            if name in keys:
                await _publish_key(
                    device, kind, name, keys[name], view.without_box(name, views.devices.all()), random_bytes
                )
        return keys.keys()

    if device.certificate.serial in views.trust.revocations:
        return
    held = await share(Kind.BUNDLE_KEY, views.bundle_keys, views.bundle_keys.names())
    if views.bundle_keys.current() not in held:
        await rotate(device, random_bytes)
    document = views.venue.document()
    if document is not None and document.card_key_id is not None:
        await share(Kind.CARD_KEY, views.card_keys, [KeyName(WRISTBAND_KEY_GENERATION, document.card_key_id)])


async def _publish_key(
    device: ManagerDevice,
    kind: Kind,
    name: KeyName,
    key: bytes,
    devices: Sequence[DeviceCertificate],
    random_bytes: Callable[[int], bytes],
) -> tuple[str, ...]:
    """Returns the names of devices for which nothing could be sealed."""
    boxes: dict[int, bytes] = {}
    left_out: list[str] = []
    for certificate in devices:
        try:
            boxes[certificate.serial] = seal_for(key, certificate.link_key, random_bytes(SEED_BYTES))
        except PeerError:
            left_out.append(certificate.name)
    serials = sorted(boxes)
    for at in range(0, len(serials), BUNDLE_BOXES_PER_ENTRY_MAX):
        part = {serial: boxes[serial] for serial in serials[at : at + BUNDLE_BOXES_PER_ENTRY_MAX]}
        await device.append(Lane.CONTROL, kind, encode_sealed_keys(name, part))
    return tuple(left_out)
