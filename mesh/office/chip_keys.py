"""The office's wristband keys: derivation from the root key, and distribution to readers and tills."""

from mesh.core.bundle_key import key_id
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind
from mesh.payments.formats.chip_keys import (
    FIRST_GENERATION,
    KEY_NUMBERS,
    MASTER_BYTES,
    ChipKeys,
    derive_secret,
    sealed_name,
)
from mesh.payments.running.device import Device
from mesh.payments.running.key_distribution import publish_key
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.membership.chip_keys import KeySettings
from mesh.shell.identity.authority import Authority


def derive_secrets(authority: Authority, config: VenueConfig) -> list[bytes]:
    """Return the secrets of the five masters, by key number."""
    return [derive_secret(authority.key.private_bytes_raw(), config.event, number) for number in KEY_NUMBERS]


def office_keys(authority: Authority, config: VenueConfig) -> ChipKeys:
    """Return all five masters, for personalising and resetting wristbands at the office."""
    settings = KeySettings.of(config)
    masters = {number: secret[:MASTER_BYTES] for number, secret in enumerate(derive_secrets(authority, config))}
    return ChipKeys(config.event, masters, settings.active or FIRST_GENERATION, settings.is_on, settings.keyed_only)


def key_recipients(manager: Device, authority: Authority) -> list[DeviceCertificate]:
    """Return the readers and tills that are neither retired nor revoked, in the registry or in the mesh, by name."""
    views, active = manager.views, {device.serial for device in authority.active_devices()}
    excluded = {device.serial for device in authority.issued()} - active
    excluded |= {statement.serial for statement in authority.revocations()}
    known = {device.serial: device for device in (*views.devices.all(), *authority.issued())}
    devices = views.chip_keys.entitled(device for serial, device in known.items() if serial not in excluded)
    in_service = (device for device in devices if not views.closes.is_retired(device.serial))
    return sorted(in_service, key=lambda device: (device.name, device.serial))


async def distribute_chip_keys(manager: Device, authority: Authority) -> bool:
    """Seal for each reader and till the masters that it lacks and is entitled to. Return False if there are none.

    An office that was restored from a backup seals nothing until it has synced: it may not know of a revocation.
    """
    config = manager.venue.document()
    settings = KeySettings.of(config)
    if config is None or not settings.names or authority.is_restored:
        return False
    recipients, has_sealed = key_recipients(manager, authority), False
    for number, secret in enumerate(derive_secrets(authority, config)):
        name = sealed_name(number, key_id(secret))
        entitled = (device for device in recipients if number in settings.entitlement(device.roles))
        lacking = manager.views.chip_keys.without_box(name, entitled)
        left_out = await publish_key(manager, Kind.CHIP_KEY, name, secret, lacking)
        has_sealed |= len(left_out) < len(lacking)
    return has_sealed
