"""What the office learns from the mesh: its own register, where that was put back from an old copy.

The register of the authority is the truth while its directory lives on. A copy that was put back lacks what was done
after it was made; but every device was given the certificates of those enrolled before it, and hears each revocation.
Both prove themselves, so whatever the manager's device holds and the register does not is put into the register:

* a certificate: then the device can be revoked, its name is taken, and the join code for that name was used,
* a revocation: then its number is not given to another one, and the device's name is free.

What no device that the manager met can tell stays unknown. So a copy (mesh.shell.office.restore_detection) signs for no
new device
until the manager has met one, or a person answers for it (:func:`confirm_moved`). Codes that were printed before are
void
then, unless that person says otherwise: a device may have joined with one and met nobody since.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import same_device_name
from mesh.core.revocation import RevocationStatement
from mesh.shell.devices.device import Device
from mesh.shell.office.authority import (
    AUTHORITY_DIRECTORY,
    ROOT_KEY_FILE,
    Authority,
    open_authority,
    open_manager,
)
from mesh.shell.office.join_codes import open_office
from mesh.shell.office.restore_detection import AuthorityOrigin, detect_origin, record_location
from mesh.shell.system.lock import StoreInUse


@dataclass(frozen=True, slots=True)
class RegistryRecovery:
    """What the register did not know until now."""

    devices: tuple[DeviceCertificate, ...] = ()
    revoked: tuple[RevocationStatement, ...] = ()
    voided_codes: tuple[str, ...] = ()
    """Names whose open codes are good no more, because it cannot be known whether they were used."""
    was_restored: bool = False
    """The register was an old copy until now; what no device that was met knows is still unknown."""
    name_clashes: tuple[DeviceCertificate, ...] = ()
    """Devices that have the name of one that was learned: the copy gave it away again, or the first was retired."""


async def recover_from_manager(venue: Path) -> RegistryRecovery:
    """Learn what the manager's device has heard; nothing while another program runs with it."""
    open_authority(venue / AUTHORITY_DIRECTORY)
    try:
        async with open_manager(venue) as device:
            return recover_registry(venue, device)
    except StoreInUse:
        return RegistryRecovery()


def recover_registry(venue: Path, device: Device, *, has_met: bool = False) -> RegistryRecovery:
    """Put into the register what the manager's opened device holds; `has_met`: it was in step with another just now."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    issued = {certificate.serial for certificate in authority.issued()}
    devices = tuple(certificate for certificate in device.devices.all() if certificate.serial not in issued)
    for certificate in devices:
        authority.adopt(certificate)
    learned = RegistryRecovery(
        devices, _recover_revocations(venue, authority, device), name_clashes=_find_name_clashes(authority, devices)
    )
    key_file = authority.directory / ROOT_KEY_FILE
    origin = detect_origin(key_file)
    if origin is AuthorityOrigin.HERE or (
        origin is AuthorityOrigin.COPY and not (has_met or _has_forgotten_logs(device))
    ):
        return learned
    if origin is AuthorityOrigin.COPY or _has_forgotten_logs(device):
        learned = replace(learned, voided_codes=open_office(venue).void_unused(), was_restored=True)
    record_location(key_file)
    return learned


def confirm_moved(venue: Path) -> None:
    """A person says that nothing was done with the event since this copy was made: it is as good as the original."""
    record_location(open_authority(venue / AUTHORITY_DIRECTORY).directory / ROOT_KEY_FILE)


def _recover_revocations(venue: Path, authority: Authority, device: Device) -> tuple[RevocationStatement, ...]:
    revocations = device.trust.revocations
    known = {(statement.serial, statement.number) for statement in authority.revocations()}
    heard = [statement for serial in revocations.serials() for statement in revocations.holding(serial)]
    new = {(statement.serial, statement.number): statement for statement in heard}
    for place in new.keys() - known:
        authority.store_revocation(new[place])
    for holder in authority.active_devices():
        if holder.serial in revocations:
            open_office(venue).free_name(holder)
    return tuple(statement for place, statement in sorted(new.items()) if place not in known)


def _find_name_clashes(authority: Authority, learned: Sequence[DeviceCertificate]) -> tuple[DeviceCertificate, ...]:
    """Every device that shares its name with one that was just learned, and that one."""
    holders = authority.active_devices() if learned else []
    pairs = (
        {one, other}
        for one in learned
        if one in holders
        for other in holders
        if one.link_key != other.link_key and same_device_name(one.name, other.name)
    )
    return tuple(sorted(set[DeviceCertificate]().union(*pairs), key=lambda certificate: certificate.serial))


def _has_forgotten_logs(device: Device) -> bool:
    """Whether the mesh holds logs of this manager that it does not remember: it did more after this copy was made."""
    logs = device.node.frontier.logs
    serial = device.certificate.serial
    return any(
        log.genesis.certificate.serial == serial for log_id, log in logs.items() if log_id not in device.own_logs
    )
