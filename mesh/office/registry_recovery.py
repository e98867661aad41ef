"""Recovery of the authority's registry from the mesh, after a restore from an old backup.

Certificates and revocations are signed by the root key and replicated to devices. Those that the manager device has
and the registry lacks can therefore be added to it:

* A recovered certificate makes the device revocable, reserves its name and marks its join code as used.
* A recovered revocation reserves its statement number and releases the device's name.
* A recovered retirement releases the device's name too.

A restored authority (mesh.shell.identity.restore_detection) enrols no device until its manager has synced with a peer.
All unused join codes are then voided, because a device may have used one and never synced. Alternatively, the operator
can confirm that the directory was only moved (:func:`confirm_moved`), which keeps the codes valid.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.revocation import RevocationStatement
from mesh.office.backup import BACKUP_TIME_FILE
from mesh.office.join_codes import open_office
from mesh.office.manager import open_manager
from mesh.payments.running.device import Device
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_KEY_FILE, Authority, open_authority
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin, has_recovered_before, record_location
from mesh.shell.system.lock import StoreInUse
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class RegistryRecovery:
    """The changes that one recovery made to the registry."""

    devices: tuple[DeviceCertificate, ...] = ()
    revoked: tuple[RevocationStatement, ...] = ()
    voided_codes: tuple[str, ...] = ()
    """Names whose join codes were voided because they may have been used."""
    was_restored: bool = False
    """True if the registry came from a backup. It may still lack data that no reached peer had."""
    name_clashes: tuple[DeviceCertificate, ...] = ()
    """Devices that share a name, because the restored authority reissued it or forgot a retirement."""


async def recover_from_manager(venue: Path) -> RegistryRecovery:
    """Recover from the manager's stored entries. Does nothing if another process has the manager open."""
    open_authority(venue / AUTHORITY_DIRECTORY)
    try:
        async with open_manager(venue) as device:
            return recover_registry(venue, device)
    except StoreInUse:
        return RegistryRecovery()


def recover_registry(venue: Path, device: Device, *, has_synced: bool = False) -> RegistryRecovery:
    """Recover from an open manager device. Pass `has_synced` if it has just synced fully with a peer."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    issued = {certificate.serial for certificate in authority.issued()}
    devices = tuple(certificate for certificate in device.devices.all() if certificate.serial not in issued)
    for certificate in devices:
        authority.adopt(certificate)
    for holder in authority.active_devices():
        if device.views.closes.is_retired(holder.serial):
            open_office(venue).free_name(holder)
    recovery = RegistryRecovery(
        devices, _recover_revocations(venue, authority, device), name_clashes=_find_name_clashes(authority, devices)
    )
    key_file = authority.directory / ROOT_KEY_FILE
    origin = detect_origin(key_file)
    if origin is AuthorityOrigin.HERE:
        return recovery
    # After an earlier recovery, the forgotten logs may have come with the backup, and so prove no sync.
    has_caught_up = has_synced or (_has_forgotten_logs(device) and not has_recovered_before(key_file))
    if origin is AuthorityOrigin.COPY and not has_caught_up:
        return recovery
    if origin is AuthorityOrigin.COPY or _has_forgotten_logs(device):
        recovery = replace(recovery, voided_codes=open_office(venue).void_unused(), was_restored=True)
    _mark_up_to_date(venue)
    return recovery


def confirm_moved(venue: Path) -> None:
    """Mark the authority as up to date, on the operator's assurance that the original was not used after copying."""
    _mark_up_to_date(venue)


def continue_from_backup(venue: Path) -> None:
    """Stop waiting for a device, because the operator accepts the loss of everything after the backup."""
    open_office(venue).void_unused()
    _mark_up_to_date(venue)


def _mark_up_to_date(venue: Path) -> None:
    record_location(open_authority(venue / AUTHORITY_DIRECTORY).directory / ROOT_KEY_FILE)
    (venue / BACKUP_TIME_FILE).unlink(missing_ok=True)


def _recover_revocations(venue: Path, authority: Authority, device: Device) -> tuple[RevocationStatement, ...]:
    revocations = device.trust.revocations
    known = {(statement.serial, statement.number) for statement in authority.revocations()}
    replicated = [statement for serial in revocations.serials() for statement in revocations.holding(serial)]
    new = {(statement.serial, statement.number): statement for statement in replicated}
    for key in new.keys() - known:
        authority.store_revocation(new[key])
    for holder in authority.active_devices():
        if holder.serial in revocations:
            open_office(venue).free_name(holder)
    return tuple(statement for key, statement in sorted(new.items()) if key not in known)


def _find_name_clashes(authority: Authority, recovered: Sequence[DeviceCertificate]) -> tuple[DeviceCertificate, ...]:
    """Return the active devices in every name clash that involves a recovered device."""
    active = authority.active_devices() if recovered else []
    pairs = (
        {device, other}
        for device in recovered
        if device in active
        for other in active
        if device.link_key != other.link_key and same_device_name(device.name, other.name)
    )
    return tuple(sorted(set[DeviceCertificate]().union(*pairs), key=lambda certificate: certificate.serial))


def _has_forgotten_logs(device: Device) -> bool:
    """Return True if peers supplied logs that this manager wrote after the backup was taken."""
    logs = device.node.frontier.logs
    serial = device.certificate.serial
    return any(
        log.genesis.certificate.serial == serial for log_id, log in logs.items() if log_id not in device.own_logs
    )
