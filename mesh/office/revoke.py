"""Revocation of devices.

Revoking signs and publishes a numbered statement with a cutoff (the last trusted entry of each of the device's logs),
then rotates the bundle key. Rules:

* A statement is durable in the registry, under a unique number, before it is published. An interrupted command thus
  cannot make the authority equivocate, and the next command publishes what it left.
* The registry is first updated from the manager device (mesh.office.registry_recovery). A registry that was ever
  restored may still lack statements, so it skips a random range of numbers to avoid reusing one.
* The cutoff is planned (mesh.office.cutoff.plan) and its effect is shown before anything is signed.
* A revoked device's join code is voided, and then its name is released.
* A name refers to the active device. If several devices have had it, an explicit cutoff requires a fingerprint.
"""

import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import (
    Revocations,
    RevocationStatement,
    chained_version,
    parse_revocation,
    sign_revocation,
)
from mesh.errors import LocalError
from mesh.limits import REVOCATION_CUT_LOGS_MAX, REVOCATION_NUMBER_MAX
from mesh.office.cutoff.effect import CutoffEffect, preview_cutoff
from mesh.office.cutoff.history import DeviceHistory, read_history
from mesh.office.cutoff.plan import CutoffPlan, CutoffPreset, CutoffRequest, plan_cutoff
from mesh.office.join_codes import open_office
from mesh.office.key_rollout import KeyStatus, key_status
from mesh.office.manager import open_manager
from mesh.office.payouts.runs import released_payouts_beyond, short_id
from mesh.office.registry_recovery import RegistryRecovery, recover_registry
from mesh.office.venue import NotIssued, publish_certificates
from mesh.payments.entries.transaction import Transaction
from mesh.payments.remedies import Publish, Refusal, ShowDevices, option
from mesh.payments.running.device import Device
from mesh.payments.running.key_distribution import KeyRotation, rotate
from mesh.payments.views.config.document import VenueConfig
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_KEY_FILE, Authority, find_device, open_authority
from mesh.shell.identity.restore_detection import was_copied
from mesh.values import replace

_GAP_MAX: Final = 1 << 16
"""The most statement numbers that a restored authority skips."""


class CannotRemoveOwnManager(LocalError):
    """The office cannot revoke or retire its own manager; nothing was signed."""


class AmbiguousDeviceName(LocalError):
    """Several devices match the name; nothing was signed."""


class CutoffExcludesPayouts(Refusal):
    """The cutoff would invalidate bank payouts that the bank may have paid; nothing was signed."""


@dataclass(frozen=True, slots=True)
class DeviceRecord:
    """What the office knows of a device."""

    device: DeviceCertificate
    history: DeviceHistory
    config: VenueConfig | None
    is_revoked: bool = False


@dataclass(frozen=True, slots=True)
class RevocationPreview:
    """A cutoff that has not been signed yet, and its effect on the entries that the manager stores."""

    record: DeviceRecord
    plan: CutoffPlan
    effect: CutoffEffect
    is_new: bool
    """False if the statement in force already has this cutoff."""
    doubted_runs: tuple[bytes, ...] = ()
    """The payout runs with released payouts that the cutoff would put in doubt."""
    keys: KeyStatus | None = None
    """For a review: the state of the wristband keys afterwards, if the device was sent any."""
    is_duplicate: bool = False
    """True for a further certificate of the device that has just been revoked."""


@dataclass(frozen=True, slots=True)
class RevocationResult:
    """The effect of a revocation, according to the entries that the manager stores."""

    device: DeviceCertificate
    statement: RevocationStatement
    is_new: bool
    """False if an existing statement already had this effect."""
    invalidated: tuple[Transaction, ...]
    reinstated: tuple[Transaction, ...]
    left_out: int
    """The number of logs that did not fit into the cutoff, and are therefore entirely untrusted."""
    rotated: KeyRotation | None
    recovery: RegistryRecovery = field(default_factory=RegistryRecovery)
    keys: KeyStatus | None = None
    """The state of the wristband keys, if the device was sent any."""
    was_revoked: bool = False
    """True if the device was already revoked, so that at most its cutoff has changed."""


async def revoke(
    venue: Path,
    name: str,
    request: CutoffRequest,
    *,
    review: Callable[[RevocationPreview], None] = lambda preview: None,
    exclude_payouts: bool = False,
) -> RevocationResult:
    """Revoke a device or move its cutoff. Without a `request`, an already revoked device is left unchanged.

    `review` is called before signing, and may raise an error to prevent it. The cutoff must cover all released bank
    payouts, unless `exclude_payouts` is set.
    """

    def review_payouts(preview: RevocationPreview, *, is_duplicate: bool = False) -> None:
        if not exclude_payouts:
            require_payouts_covered(preview)
        review(replace(preview, is_duplicate=is_duplicate))

    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        recovery = recover_registry(venue, device)
        try:
            certificate = _resolve_target(authority, device, name, request)
        except LocalError as error:
            refused = error  # Raised below, so that the device's nursery does not wrap it in a group.
        else:
            was_revoked = certificate.serial in device.trust.revocations
            result = await _revoke(authority, device, certificate, request, review_payouts)
            for duplicate in _duplicate_certificates(authority, certificate):
                await _revoke(authority, device, duplicate, None, partial(review_payouts, is_duplicate=True))
            keys = _keys_afterwards(authority, device, certificate)
            return replace(result, recovery=recovery, keys=keys, was_revoked=was_revoked)
    raise refused


async def preview_revocation(venue: Path, name: str, request: CutoffRequest) -> RevocationPreview:
    """Return what :func:`revoke` would sign, without signing or publishing anything."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        recover_registry(venue, device)
        certificate = _resolve_target(authority, device, name, request)
        return await _preview(device, certificate, request, _known_revocations(authority, device))


def _keys_afterwards(authority: Authority, device: Device, revoked: DeviceCertificate) -> KeyStatus | None:
    keys = key_status(device, authority, also_revoked=[revoked.serial])
    return keys if revoked in keys.revoked else None


async def read_device_record(venue: Path, name: str) -> DeviceRecord:
    """Return the logs that the office stores of a device, from which to choose a cutoff."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        recover_registry(venue, device)
        return await _read_record(device, resolve_device(authority, venue, name, CutoffPreset.HELD))


async def _read_record(device: Device, certificate: DeviceCertificate) -> DeviceRecord:
    history = await read_history(device, certificate.serial)
    return DeviceRecord(certificate, history, device.venue.document(), certificate.serial in device.trust.revocations)


async def _preview(
    device: Device, certificate: DeviceCertificate, request: CutoffRequest, revocations: Revocations
) -> RevocationPreview:
    record = await _read_record(device, certificate)
    current = revocations.holding(certificate.serial)
    kept = [device.trust.revocations.kept_by(statement) for statement in current]
    if current and request is None:
        return RevocationPreview(record, CutoffPlan(kept[0]), CutoffEffect(), is_new=False)
    earlier = kept[0] if len(current) == 1 else None  # Conflicting statements are no basis for the next.
    plan = plan_cutoff(record.history, request, earlier)
    if plan.cutoff == earlier:
        return RevocationPreview(record, plan, CutoffEffect(), is_new=False)
    with device.views.changing:
        effect = preview_cutoff(device.views, record.history, certificate.serial, plan.cutoff)
        doubted = released_payouts_beyond(device.views, certificate.serial, plan.cutoff)
    return RevocationPreview(record, plan, effect, True, tuple(sorted({payout.body.run for payout in doubted})))


def require_payouts_covered(preview: RevocationPreview) -> None:
    """Raise :class:`CutoffExcludesPayouts` if the cutoff would put released bank payouts in doubt."""
    if preview.doubted_runs:
        raise CutoffExcludesPayouts(
            f"this cutoff excludes exported bank payouts (run {', '.join(map(short_id, preview.doubted_runs))}), "
            "which the bank may have paid; nothing was signed. Choose a later cutoff",
            option(", such as --cut held"),
            ". If a thief signed them, ",
            option("add --exclude-payouts", "use 'tapmesh venue revoke --exclude-payouts'"),
        )


def _resolve_target(authority: Authority, manager: Device, name: str, request: CutoffRequest) -> DeviceCertificate:
    target = resolve_device(authority, authority.directory.parent, name, request)
    if target.serial == manager.certificate.serial:
        raise CannotRemoveOwnManager(
            f"{target.name!r} is this office's own manager device, so it cannot revoke itself; "
            "nothing was signed. If its keys are lost, keep the authority's directory and enrol another manager first"
        )
    return target


def _duplicate_certificates(authority: Authority, revoked: DeviceCertificate) -> list[DeviceCertificate]:
    """Return other certificates for the same link key, which a restored authority may have issued."""
    return [
        certificate
        for certificate in authority.issued()
        if certificate.serial != revoked.serial and certificate.link_key == revoked.link_key
    ]


async def _revoke(
    authority: Authority,
    device: Device,
    certificate: DeviceCertificate,
    request: CutoffRequest,
    review: Callable[[RevocationPreview], None],
) -> RevocationResult:
    office = open_office(authority.directory.parent)
    revocations = await _publish_revocations(authority, device)
    current = revocations.holding(certificate.serial)
    rotated = None
    if current:
        office.free_name(certificate)
        if device.bundle_keys.current() is None:  # An earlier command was interrupted before it rotated the key.
            rotated = await rotate(device)
    preview = await _preview(device, certificate, request, revocations)
    plan, effect = preview.plan, preview.effect
    review(replace(preview, keys=_keys_afterwards(authority, device, certificate)))
    if not preview.is_new:
        return RevocationResult(certificate, current[0], False, (), (), plan.left_out, rotated)
    statement = _sign(authority, revocations.number(certificate.serial), preview)
    await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    office.free_name(certificate)
    rotated = rotated if current else await rotate(device)
    return RevocationResult(certificate, statement, True, effect.invalidated, effect.reinstated, plan.left_out, rotated)


async def rotate_bundle_key(venue: Path) -> KeyRotation:
    """Publish pending revocations and certificates, then rotate the bundle key."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        await _publish_revocations(authority, device)
        await publish_certificates(device, authority)
        return await rotate(device)


def resolve_devices(authority: Authority, venue: Path, queries: Iterable[str]) -> list[DeviceCertificate]:
    """Find every certificate of these devices. A reused name is ambiguous, so that no replacement is hit in error."""
    wanted = [resolve_device(authority, venue, query, CutoffPreset.HELD).fingerprint for query in queries]
    issued = authority.issued()
    return [one for fingerprint in dict.fromkeys(wanted) for one in issued if one.fingerprint == fingerprint]


def resolve_device(authority: Authority, venue: Path, query: str, request: CutoffRequest) -> DeviceCertificate:
    """Find a device by name or fingerprint. Without a cutoff request, a reused name means its active holder."""
    found = find_device(authority, query)
    if not found:
        raise NotIssued(
            f"no device named {query!r} is enrolled in {venue}",
            ShowDevices().phrase("; '{}' lists the known devices", ""),
            ". If this office was restored from a backup, sync it with a running device",
            Publish().phrase(": '{}'", "", venue=venue),
            ". Nothing was changed",
        )
    active = {holder.serial for holder in authority.active_devices()}
    by_fingerprint = {certificate.fingerprint: certificate for certificate in found}
    active_matches = {certificate.fingerprint for certificate in found if certificate.serial in active}
    if len(by_fingerprint) > 1 and (request is not None or len(active_matches) > 1):
        now = "are named" if len(active_matches) > 1 else "were named"
        raise AmbiguousDeviceName(
            f"{len(by_fingerprint)} devices {now} {query!r}; nothing was signed. Select one by its fingerprint (the "
            f"active device is listed first): {', '.join(by_fingerprint)}"
        )
    return found[0]


async def _publish_revocations(authority: Authority, device: Device) -> Revocations:
    """Publish statements that an interrupted command left in the registry, and return all known revocations."""
    revocations = _known_revocations(authority, device)
    for serial in revocations.serials():
        for statement in revocations.holding(serial):
            if device.trust.revocations.number(serial) < statement.number:
                await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    return revocations


def _known_revocations(authority: Authority, device: Device) -> Revocations:
    revocations = Revocations(authority.revocations())
    for serial in device.trust.revocations.serials():
        for statement in device.trust.revocations.holding(serial):
            revocations.add(statement)
    return revocations


def _sign(authority: Authority, last: int, preview: RevocationPreview) -> RevocationStatement:
    """Sign the statement after number `last`, and store it in the registry."""
    number = last + 1
    if was_copied(authority.directory / ROOT_KEY_FILE):
        number += 1 + secrets.randbelow(_GAP_MAX)
    if number > REVOCATION_NUMBER_MAX:
        raise LocalError(
            "this device's revocation has been changed too many times; its current revocation stays in effect"
        )
    record, cutoff = preview.record, preview.plan.cutoff
    sign = partial(sign_revocation, authority.key.sign, serial=record.device.serial, number=number)
    if len(cutoff) <= REVOCATION_CUT_LOGS_MAX:
        body = sign(cut=cutoff)
    else:
        positions = record.history.chained_positions(cutoff)
        assert positions is not None, "the plan leaves out what does not fit"
        body = sign(cut=positions, version=chained_version(authority.root))
    statement = parse_revocation(body, authority.root)
    authority.store_revocation(statement)
    return statement
