"""Issue and withdraw join codes, retire and replace devices, and mark revoked ones as found.

Each action first updates the registry from the manager's logs, so that it sees what other offices have done, and passes
what it found to `on_recovery`.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import check_device_name, plain_name, same_device_name
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError
from mesh.office.bars import place_new_register
from mesh.office.cutoff.plan import CutoffPreset, CutoffRequest
from mesh.office.join_codes import InvitationResult, open_office
from mesh.office.join_server import unused_codes
from mesh.office.manager import open_manager
from mesh.office.registry_recovery import RegistryRecovery, recover_from_manager
from mesh.office.revoke import CannotRemoveOwnManager, RevocationPreview, resolve_device, resolve_devices, revoke
from mesh.office.sign_off import record_retirements
from mesh.office.state import load_office
from mesh.office.venue import build_bootstrap
from mesh.payments.formats.join import DeviceAssignment, find_name_holder, roles_problem
from mesh.payments.remedies import Refusal, Retire
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.lock import StoreInUse

type OnRecovery = Callable[[RegistryRecovery], None]


class DeviceKind(NamedTuple):
    roles: frozenset[Role]
    description: str


DEVICE_KINDS: Final = {
    "bar": DeviceKind(frozenset({Role.READER}), "Bar register: sells"),
    "desk": DeviceKind(frozenset({Role.TILL}), "Till: tops up and pays out at a top-up desk"),
    "both": DeviceKind(frozenset({Role.READER, Role.TILL}), "Both: sells, tops up and pays out"),
    "server": DeviceKind(frozenset({Role.GATEWAY, Role.SETTLEMENT}), "Server: keeps the ledger"),
}


async def issue_codes(
    venue: Path,
    assignments: Sequence[DeviceAssignment],
    on_recovery: OnRecovery = lambda recovery: None,
    *,
    valid_s: float | None = None,
    anew: bool = False,
) -> list[InvitationResult]:
    """Issue codes to the listed devices that need one. With `anew`, also replace codes that are still valid."""
    on_recovery(await recover_from_manager(venue))
    now_s = time.time()
    until_s = None if valid_s is None else int(now_s + valid_s)
    invitations = open_office(venue).invite(assignments, until_s=until_s, now_s=now_s, anew=anew)
    if any(invitation.gets_zone for invitation in invitations):
        with suppress(StoreInUse):  # The codes cannot be shown again, and the next publication records the zones.
            await build_bootstrap(venue)
    return invitations


async def add_device(venue: Path, device: DeviceAssignment, bar: str = "") -> list[InvitationResult]:
    """Issue a code to one device, and place it in `bar` if that is given. Unlike a row of a list, it must be new."""
    name, authority = device.name, open_authority(venue / AUTHORITY_DIRECTORY)
    if (problem := check_device_name(name)) is not None:
        raise LocalError(problem)
    if (problem := roles_problem(device.roles) if device.roles else "choose what the device is") is not None:
        raise LocalError(problem)
    if device.zone not in (await load_office(venue)).config.zones:
        raise LocalError("choose one of the event's zones")
    if any(same_device_name(name, one.name) for one in unused_codes(authority)):
        raise LocalError(f"{name} already has an unused code. If it is lost, withdraw it and add the device again")
    if holder := find_name_holder(device, authority.active_devices()):
        retire_it = Retire(holder.fingerprint).offer("retire that device first")
        raise Refusal(f"{name} is already enrolled. Choose another name, or ", retire_it)
    if bar:
        await place_new_register(venue, name, device.roles, bar)
    return await issue_codes(venue, [device])


async def withdraw_code(venue: Path, name: str, on_recovery: OnRecovery = lambda recovery: None) -> None:
    on_recovery(await recover_from_manager(venue))
    open_office(venue).withdraw(plain_name(name), time.time())


async def mark_found(
    venue: Path,
    name: str,
    on_recovery: OnRecovery = lambda recovery: None,
    *,
    is_back: bool,
    review: Callable[[DeviceCertificate], None] = lambda device: None,
) -> DeviceCertificate:
    """State that a revoked device is back and that nobody else has its keys, or withdraw that statement."""
    on_recovery(await recover_from_manager(venue))
    certificates = resolve_devices(open_authority(venue / AUTHORITY_DIRECTORY), venue, [name])
    async with open_manager(venue) as manager:
        if manager.is_revoked:
            raise LocalError("this office's manager is revoked, so devices would ignore it; nothing was signed")
        if not (revoked := [one for one in certificates if one.serial in manager.trust.revocations]):
            raise LocalError(f"{certificates[0].name!r} is not revoked; nothing was signed")
        review(revoked[0])
        for certificate in revoked:
            statement = manager.views.returns.draft(certificate.serial, is_back=is_back)
            await manager.append(Lane.CONTROL, Kind.DEVICE_RETURN, statement.encode())
    return revoked[0]


async def retire(
    venue: Path,
    name: str,
    on_recovery: OnRecovery = lambda recovery: None,
    *,
    review: Callable[[DeviceCertificate], None] = lambda device: None,
) -> tuple[DeviceCertificate, bool]:
    """Release a device's name; its entries stay valid. Return its certificate, and False if already released."""
    on_recovery(await recover_from_manager(venue))
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    certificate = resolve_device(authority, venue, name, None)
    if certificate.serial == load_identity(venue / MANAGER_DIRECTORY).certificate.serial:
        raise CannotRemoveOwnManager(f"{name!r} is this office's own manager: it is still in use and cannot be retired")
    review(certificate)
    is_new = open_office(venue).free_name(certificate)
    with suppress(StoreInUse):  # The next publication then records the retirement.
        async with open_manager(venue) as manager:
            await record_retirements(manager, authority)
    return certificate, is_new


async def replace_device(
    venue: Path,
    device: DeviceCertificate,
    zone: str,
    cutoff: CutoffRequest,
    review: Callable[[RevocationPreview | None], None],
) -> list[InvitationResult]:
    """Retire a device, or with a `cutoff` revoke it, and issue a join code with its name and roles.

    Repeating this before the code is used replaces the code. Nothing is written off, so the night keeps waiting for
    the device's sales. `review` gets the revocation, if there is one.
    """
    await recover_from_manager(venue)
    authority, place = open_authority(venue / AUTHORITY_DIRECTORY), DeviceAssignment(device.name, device.roles, zone)
    authority.require_up_to_date()
    if (holder := find_name_holder(place, authority.active_devices())) and holder.serial != device.serial:
        raise LocalError(f"{device.name} has already been replaced, by {holder.fingerprint}. Nothing was changed")
    if zone not in (await load_office(venue)).config.zones:
        raise LocalError("choose one of the event's zones")
    is_revoked = any(one.serial == device.serial for one in authority.revocations())
    if not is_revoked and (cutoff or Role.SETTLEMENT in device.roles):  # Bars would wait for a retired ledger.
        await revoke(venue, device.fingerprint, cutoff or CutoffPreset.HELD, review=review)
    else:
        await retire(venue, device.fingerprint, review=lambda _: review(None))
    return await issue_codes(venue, [place], anew=True)
