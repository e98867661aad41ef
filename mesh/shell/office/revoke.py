"""Revocation and retirement of devices.

Revoking signs and publishes a numbered statement with a cutoff (the last trusted entry of each of the device's logs),
then rotates the bundle key. Rules:

* A statement is durable in the registry, under a unique number, before it is published. An interrupted command thus
  cannot make the authority equivocate, and the next command publishes what it left.
* The registry is first updated from the manager device (mesh.shell.office.registry_recovery). A registry that was ever
  restored may still lack statements, so it skips a random range of numbers to avoid reusing one.
* By default, the first cutoff covers the entries that the manager stores and trusts. Entries after a fork or a bad
  signature are excluded unless a position among them is named.
* A later statement keeps the earlier positions that it does not name, as far as they fit.
* A revoked device's join code is voided, and then its name is released.
* A name refers to the active device. If several devices have had it, an explicit cutoff requires a fingerprint.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from pathlib import Path
from typing import Final, TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import Revocations, RevocationStatement, parse_revocation, sign_revocation
from mesh.entries.transaction import Transaction
from mesh.errors import LocalError, StorageError
from mesh.limits import REVOCATION_CUT_LOGS_MAX, REVOCATION_NUMBER_MAX
from mesh.replication.frontier import LogState
from mesh.shell.devices.device import Device
from mesh.shell.devices.key_distribution import KeyRotation, rotate
from mesh.shell.identity.keys import load_identity
from mesh.shell.office.authority import (
    AUTHORITY_DIRECTORY,
    MANAGER_DIRECTORY,
    ROOT_KEY_FILE,
    Authority,
    find_device,
    open_authority,
    open_manager,
)
from mesh.shell.office.join_codes import open_office
from mesh.shell.office.registry_recovery import RegistryRecovery, recover_registry
from mesh.shell.office.restore_detection import was_copied
from mesh.shell.office.venue import NotIssued

_GAP_MAX: Final = 1 << 16
"""The most statement numbers that a restored authority skips."""


class CannotRemoveOwnManager(LocalError):
    """The office cannot revoke or retire its own manager; nothing was signed."""


class BadCutoffPosition(LocalError):
    """A cutoff position is unknown, ambiguous or in another device's log; nothing was signed."""


class AmbiguousDeviceName(LocalError):
    """Several devices match the name; nothing was signed."""


class RevocationNumbersExhausted(LocalError):
    """No further statement can be made about a device; nothing was signed."""


class CutoffPreset(Enum):
    HELD = "held"
    """Trust the entries that the manager currently stores."""
    NONE = "none"
    """Trust none of the device's entries."""


@dataclass(frozen=True, slots=True)
class CutoffPosition:
    """A position as typed on the command line, LOG:SEQ[:ID]. LOG and ID are hexadecimal prefixes."""

    log: str
    seq: int
    id: str = ""

    def __str__(self) -> str:
        return ":".join(filter(None, (self.log, str(self.seq), self.id)))


CutoffRequest: TypeAlias = CutoffPreset | Sequence[CutoffPosition] | None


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


async def revoke(venue: Path, name: str, request: CutoffRequest) -> RevocationResult:
    """Revoke a device or move its cutoff. Without a `request`, an already revoked device is left unchanged."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        recovery = recover_registry(venue, device)
        try:
            certificate = resolve_device(authority, venue, name, request)
            _require_not_own_manager(device.certificate, certificate)
        except LocalError as error:
            refused = error  # Raised below, so that the device's nursery does not wrap it in a group.
        else:
            result = await _revoke(authority, device, certificate, request)
            for duplicate in _duplicate_certificates(authority, certificate):
                await _revoke(authority, device, duplicate, None)
            return replace(result, recovery=recovery)
    raise refused


def _require_not_own_manager(manager: DeviceCertificate, target: DeviceCertificate) -> None:
    if target.serial == manager.serial:
        raise CannotRemoveOwnManager(
            f"{target.name!r} is the manager that publishes this authority's decisions, so it cannot revoke itself; "
            "nothing was signed. If its keys are lost, keep the authority's directory and enrol another manager first"
        )


def _duplicate_certificates(authority: Authority, revoked: DeviceCertificate) -> list[DeviceCertificate]:
    """Return other certificates for the same link key, which a restored authority may have issued."""
    return [
        certificate
        for certificate in authority.issued()
        if certificate.serial != revoked.serial and certificate.link_key == revoked.link_key
    ]


async def _revoke(
    authority: Authority, device: Device, certificate: DeviceCertificate, request: CutoffRequest
) -> RevocationResult:
    office = open_office(authority.directory.parent)
    revocations = await _publish_revocations(authority, device)
    current = revocations.holding(certificate.serial)
    rotated = None
    if current:
        office.free_name(certificate)
        if device.bundle_keys.current() is None:  # An earlier command was interrupted before it rotated the key.
            rotated = await rotate(device)
    if current and request is None:
        return RevocationResult(certificate, current[0], False, (), (), 0, rotated)
    cutoff, left_out = await _build_cutoff(device, certificate, request, current)
    if len(current) == 1 and dict(current[0].cut) == cutoff:
        return RevocationResult(certificate, current[0], False, (), (), left_out, rotated)
    before = device.cards.counted()
    statement = _sign(authority, certificate.serial, revocations.number(certificate.serial), cutoff)
    await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    office.free_name(certificate)
    after = device.cards.counted()
    rotated = rotated if current else await rotate(device)
    return RevocationResult(
        certificate,
        statement,
        True,
        _sort_by_position(before - after),
        _sort_by_position(after - before),
        left_out,
        rotated,
    )


async def rotate_bundle_key(venue: Path) -> KeyRotation:
    """Publish pending revocations and certificates, then rotate the bundle key."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        await _publish_revocations(authority, device)
        known = {certificate.serial for certificate in device.devices.all()}
        for certificate in authority.issued():
            if certificate.serial not in known:
                await device.append(Lane.CONTROL, Kind.DEVICE, certificate.der)
        return await rotate(device)


def retire(venue: Path, name: str) -> tuple[DeviceCertificate, bool]:
    """Release a device's name; its entries stay valid. Return its certificate, and False if already released."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    certificate = resolve_device(authority, venue, name, None)
    if certificate.serial == load_identity(venue / MANAGER_DIRECTORY).certificate.serial:
        raise CannotRemoveOwnManager(f"{name!r} is this office's own manager: it is still in use and cannot be retired")
    return certificate, open_office(venue).free_name(certificate)


def resolve_device(authority: Authority, venue: Path, query: str, request: CutoffRequest) -> DeviceCertificate:
    """Find a device by name or fingerprint. Without a cutoff request, a reused name means its active holder."""
    found = find_device(authority, query)
    if not found:
        raise NotIssued(
            f"no device named {query!r} is enrolled in {venue}; 'tapmesh venue show' lists the known devices. If this "
            "office was restored from a backup, sync it with a running device: 'tapmesh venue publish --venue "
            f"{venue}'. Nothing was changed"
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
    revocations = Revocations(authority.revocations())
    for serial in revocations.serials():
        for statement in revocations.holding(serial):
            if device.trust.revocations.number(serial) < statement.number:
                await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    for serial in device.trust.revocations.serials():
        for statement in device.trust.revocations.holding(serial):
            revocations.add(statement)
    return revocations


def _sign(authority: Authority, serial: int, last: int, cutoff: Mapping[bytes, Position]) -> RevocationStatement:
    """Sign the statement after number `last`, and store it in the registry."""
    number = last + 1
    if was_copied(authority.directory / ROOT_KEY_FILE):
        number += 1 + secrets.randbelow(_GAP_MAX)
    if number > REVOCATION_NUMBER_MAX:
        raise RevocationNumbersExhausted(
            "this device has reached the limit of revocation statements; its current revocation stays in effect"
        )
    body = sign_revocation(authority.key.sign, serial=serial, number=number, cut=cutoff)
    statement = parse_revocation(body, authority.root)
    authority.store_revocation(statement)
    return statement


# -- Cutoffs -----------------------------------------------------------------------------------------------------------


async def _build_cutoff(
    device: Device, certificate: DeviceCertificate, request: CutoffRequest, current: Sequence[RevocationStatement]
) -> tuple[dict[bytes, Position], int]:
    """Return the requested cutoff and the number of logs that did not fit."""
    match request:
        case CutoffPreset.NONE:
            return {}, 0
        case None | CutoffPreset.HELD:
            return await stored_cutoff(device, certificate.serial)
        case positions:
            cutoff = dict(current[0].cut) if len(current) == 1 else {}
            named = dict([await _resolve_position(device, certificate, position) for position in positions])
            cutoff |= named
            # A flood may have filled the cutoff. Named positions displace stored logs, lowest priority first.
            logs = device.node.frontier.logs
            others = sorted((logs[log_id] for log_id in (cutoff.keys() & logs.keys()) - named.keys()), key=_priority)
            left_out = 0
            while others and len(cutoff) > REVOCATION_CUT_LOGS_MAX:
                left_out += cutoff.pop(others.pop().log_id).seq > 0
            if len(cutoff) > REVOCATION_CUT_LOGS_MAX:
                raise BadCutoffPosition(
                    f"a cutoff can cover at most {REVOCATION_CUT_LOGS_MAX} logs; nothing was signed"
                )
            return cutoff, left_out


async def stored_cutoff(device: Device, serial: int) -> tuple[dict[bytes, Position], int]:
    """Return the last trusted position in each of a device's logs, and how many non-empty logs did not fit."""
    logs = device.node.frontier.logs
    log_ids = sorted(logs.keys() & device.trust.logs_of(serial), key=lambda log_id: _priority(logs[log_id]))
    cutoff: dict[bytes, Position] = {}
    for log_id in log_ids[:REVOCATION_CUT_LOGS_MAX]:
        untrusted_from = device.trust.contested_from(log_id)
        heads = logs[log_id].heads()
        if untrusted_from is None and heads:
            cutoff[log_id] = heads[-1]
        elif untrusted_from:
            (data, *others) = await device.read_entry(log_id, untrusted_from - 1)
            if others:
                raise StorageError(f"log {log_id.hex()} forks before its recorded fork position; check the store")
            cutoff[log_id] = Position(untrusted_from - 1, entry_id(data))
    return cutoff, sum(bool(logs[log_id].height) for log_id in log_ids[REVOCATION_CUT_LOGS_MAX:])


def _priority(log: LogState) -> tuple[int, int, bytes]:
    """Sort key for inclusion in a cutoff: money logs by length, control logs by age, telemetry, then empty logs."""
    if not log.height:
        return 3, 0, log.log_id
    if log.genesis.lane is Lane.MONEY:
        return 0, -log.height, log.log_id
    # Oldest first, because changes to the venue configuration depend on earlier ones.
    return (1 if log.genesis.lane is Lane.CONTROL else 2), len(log.genesis.known_heads), log.log_id


async def _resolve_position(
    device: Device, certificate: DeviceCertificate, position: CutoffPosition
) -> tuple[bytes, Position]:
    """Expand prefixes to a single stored entry. A position with complete ids need not be stored."""
    logs = device.node.frontier.logs
    found = [log_id for log_id in device.trust.logs_of(certificate.serial) if log_id.hex().startswith(position.log)]
    if len(position.log) == 2 * LOG_ID_BYTES and len(position.id) == 2 * ID_BYTES and not found:
        return bytes.fromhex(position.log), Position(position.seq, bytes.fromhex(position.id))
    if len(found) != 1:
        many = "no log" if not found else "more than one log"
        raise BadCutoffPosition(
            f"{position.log!r} matches {many} of {certificate.name!r} stored at this office; nothing was signed. Give "
            "more digits, or sync the manager with a device that has the log"
        )
    (log_id,) = found
    entries = await device.read_entry(log_id, position.seq) if log_id in logs else []
    ids = [identifier for identifier in map(entry_id, entries) if identifier.hex().startswith(position.id)]
    if not ids and len(position.id) == 2 * ID_BYTES:
        return log_id, Position(position.seq, bytes.fromhex(position.id))
    if len(ids) != 1:
        choice = ", ".join(identifier.hex() for identifier in ids) or "none is stored"
        raise BadCutoffPosition(
            f"{position} does not identify exactly one entry ({choice}); nothing was signed. If the log forked, select "
            "an entry with LOG:SEQ:ID"
        )
    return log_id, Position(position.seq, ids[0])


def _sort_by_position(transactions: set[Transaction]) -> tuple[Transaction, ...]:
    return tuple(sorted(transactions, key=lambda tap: (tap.log, tap.seq, tap.entry_id)))
