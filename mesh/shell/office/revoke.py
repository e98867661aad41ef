"""What the venue's office does to take a device out: sign a statement, publish it, give its bundles another key.

Rules:

* A statement is in the register, durably and under a number that no other has, before it is published: so a command
  that was broken off cannot make the authority contradict itself. What was left unpublished the next one publishes.
* What the manager's device heard of is in the register first (mesh.shell.office.registry_recovery). A register that was
ever put back
  from a copy may still lack statements, so it leaves a random gap before each number: none is signed twice.
* The first statement about a device cuts where its entries, as the office's manager holds them, stop counting now. What
  is contested then (a fork, a bad signature) stays outside, unless a place in it is named.
* Places that a later statement does not name stay where the one before it put them, as far as there is room.
* The name of a revoked device is free for another one, and its join code is void before it is.
* A name means the device that has it now. Where several had it and a cut is given, only a fingerprint is clear enough.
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
"""Between two statements' numbers of an authority that was put back from a copy."""


class CannotRemoveOwnManager(LocalError):
    """The office's own manager was to be revoked; nothing was signed."""


class BadCutoffPosition(LocalError):
    """A cut names a place that the office does not hold, or that is not the device's; nothing was signed."""


class AmbiguousDeviceName(LocalError):
    """A cut for one of several devices that had one name; nothing was signed."""


class RevocationNumbersExhausted(LocalError):
    """No further statement can be made about a device; nothing was signed."""


class CutoffPreset(Enum):
    """A cut that is not named place by place."""

    HELD = "held"
    """Everything that the office's manager holds of the device now."""
    NONE = "none"
    """Nothing of the device counts."""


@dataclass(frozen=True, slots=True)
class CutoffPosition:
    """One place of a cut as a person names it: LOG:SEQ, or LOG:SEQ:ID. Hexadecimal digits, as many as are needed."""

    log: str
    seq: int
    id: str = ""

    def __str__(self) -> str:
        return ":".join(filter(None, (self.log, str(self.seq), self.id)))


CutoffRequest: TypeAlias = CutoffPreset | Sequence[CutoffPosition] | None


@dataclass(frozen=True, slots=True)
class RevocationResult:
    """What a command has done, as the office's manager sees it; amounts are in the venue's currency."""

    device: DeviceCertificate
    statement: RevocationStatement
    is_new: bool
    """False where the same was said before, and only published again."""
    invalidated: tuple[Transaction, ...]
    """Taps that counted and do not any more."""
    reinstated: tuple[Transaction, ...]
    """Taps that did not count and do now."""
    left_out: int
    """Logs that the cut has no room for; nothing of them counts."""
    rotated: KeyRotation | None
    recovery: RegistryRecovery = field(default_factory=RegistryRecovery)
    """What the register did not know before."""


async def revoke(venue: Path, name: str, wish: CutoffRequest) -> RevocationResult:
    """End the trust in an enrolled device, or move its cut; without a wish a revoked device stays as it is."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        learned = recover_registry(venue, device)
        try:
            certificate = _resolve_device(authority, venue, name, wish)
            _require_not_own_manager(device.certificate, certificate)
        except LocalError as error:
            refused = error  # Raised below: from in here it would come in a group.
        else:
            outcome = await _revoke(authority, device, certificate, wish)
            for twin in _duplicate_certificates(authority, certificate):
                await _revoke(authority, device, twin, None)
            return replace(outcome, recovery=learned)
    raise refused


def _require_not_own_manager(manager: DeviceCertificate, meant: DeviceCertificate) -> None:
    if meant.serial == manager.serial:
        raise CannotRemoveOwnManager(
            f"{meant.name!r} is the manager that publishes what this authority says, so it cannot revoke itself; "
            f"nothing was signed. If its keys are lost, keep the authority's directory and make another manager first"
        )


def _duplicate_certificates(authority: Authority, revoked: DeviceCertificate) -> list[DeviceCertificate]:
    """Its other certificates: an office that was put back may have signed for a device that it did not remember."""
    return [
        certificate
        for certificate in authority.issued()
        if certificate.serial != revoked.serial and certificate.link_key == revoked.link_key
    ]


async def _revoke(
    authority: Authority, device: Device, certificate: DeviceCertificate, wish: CutoffRequest
) -> RevocationResult:
    office = open_office(authority.directory.parent)
    said = await _publish_revocations(authority, device)
    holding = said.holding(certificate.serial)
    rotated = None
    if holding:
        office.free_name(certificate)
        if device.bundle_keys.current() is None:  # An earlier command was interrupted before it rotated the key.
            rotated = await rotate(device)
    if holding and wish is None:
        return RevocationResult(certificate, holding[0], False, (), (), 0, rotated)
    cut, left_out = await _build_cutoff(device, certificate, wish, holding)
    if len(holding) == 1 and dict(holding[0].cut) == cut:
        return RevocationResult(certificate, holding[0], False, (), (), left_out, rotated)
    before = device.cards.counted()
    statement = _sign(authority, certificate.serial, said.number(certificate.serial), cut)
    await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    office.free_name(certificate)
    after = device.cards.counted()
    rotated = rotated if holding else await rotate(device)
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
    """Give the venue a new bundle key, as the office's manager; what the register holds is published first."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        await _publish_revocations(authority, device)
        known = {certificate.serial for certificate in device.devices.all()}
        for certificate in authority.issued():
            if certificate.serial not in known:
                await device.append(Lane.CONTROL, Kind.DEVICE, certificate.der)
        return await rotate(device)


def retire(venue: Path, name: str) -> tuple[DeviceCertificate, bool]:
    """Free the name of a device that is gone for good; False if it was free already. What it signed counts on."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    certificate = _resolve_device(authority, venue, name, None)
    if certificate.serial == load_identity(venue / MANAGER_DIRECTORY).certificate.serial:
        raise CannotRemoveOwnManager(f"{name!r} is this office's own manager: it is not gone, it would publish this")
    return certificate, open_office(venue).free_name(certificate)


def _resolve_device(authority: Authority, venue: Path, words: str, wish: CutoffRequest) -> DeviceCertificate:
    found = find_device(authority, words)
    if not found:
        raise NotIssued(
            f"no device called {words!r} is enrolled in {venue}, as far as it knows; 'tapmesh venue show' lists those "
            f"that are. If this office was put back from a copy, let its manager ask a device that runs: 'tapmesh "
            f"venue publish --venue {venue}'. Nothing was changed"
        )
    holders = {holder.serial for holder in authority.active_devices()}
    several = {certificate.fingerprint: certificate for certificate in found}
    having = {certificate.fingerprint for certificate in found if certificate.serial in holders}
    if len(several) > 1 and (wish is not None or len(having) > 1):
        now = "have that name now" if len(having) > 1 else "were called that"
        raise AmbiguousDeviceName(
            f"{len(several)} devices {now}, {words!r}; nothing was signed. Say which one by its fingerprint, the "
            f"one that has the name now first: {', '.join(several)}"
        )
    return found[0]


async def _publish_revocations(authority: Authority, device: Device) -> Revocations:
    """Publish what a command that was broken off left in the register; returns everything that was ever said."""
    said = Revocations(authority.revocations())
    for serial in said.serials():
        for statement in said.holding(serial):
            if device.trust.revocations.number(serial) < statement.number:
                await device.append(Lane.CONTROL, Kind.REVOCATION, statement.body)
    for serial in device.trust.revocations.serials():
        for statement in device.trust.revocations.holding(serial):
            said.add(statement)
    return said


def _sign(authority: Authority, serial: int, last: int, cut: Mapping[bytes, Position]) -> RevocationStatement:
    """Sign the statement after number `last`, and put it into the register."""
    number = last + 1
    if was_copied(authority.directory / ROOT_KEY_FILE):
        number += 1 + secrets.randbelow(_GAP_MAX)
    if number > REVOCATION_NUMBER_MAX:
        raise RevocationNumbersExhausted(
            "this device's statements have used up their numbers; it stays revoked as it is"
        )
    body = sign_revocation(authority.key.sign, serial=serial, number=number, cut=cut)
    statement = parse_revocation(body, authority.root)
    authority.store_revocation(statement)
    return statement


# -- The cut -----------------------------------------------------------------------------------------------------------


async def _build_cutoff(
    device: Device, certificate: DeviceCertificate, wish: CutoffRequest, holding: Sequence[RevocationStatement]
) -> tuple[dict[bytes, Position], int]:
    """The places of a wish, and how many logs had no room in the cut."""
    match wish:
        case CutoffPreset.NONE:
            return {}, 0
        case None | CutoffPreset.HELD:
            return await stored_cutoff(device, certificate.serial)
        case places:
            cut = dict(holding[0].cut) if len(holding) == 1 else {}
            named = dict([await _resolve_position(device, certificate, place) for place in places])
            cut |= named
            # A flood may have filled the cutoff. Named places displace held logs, those with the lowest priority first.
            logs = device.node.frontier.logs
            others = sorted((logs[log_id] for log_id in (cut.keys() & logs.keys()) - named.keys()), key=_priority)
            left_out = 0
            while others and len(cut) > REVOCATION_CUT_LOGS_MAX:
                left_out += cut.pop(others.pop().log_id).seq > 0
            if len(cut) > REVOCATION_CUT_LOGS_MAX:
                raise BadCutoffPosition(f"a cut names at most {REVOCATION_CUT_LOGS_MAX} logs; nothing was signed")
            return cut, left_out


async def stored_cutoff(device: Device, serial: int) -> tuple[dict[bytes, Position], int]:
    """Where each log of the device stops counting here; and how many logs with entries had no room."""
    logs = device.node.frontier.logs
    held = sorted(logs.keys() & device.trust.logs_of(serial), key=lambda log_id: _priority(logs[log_id]))
    cut: dict[bytes, Position] = {}
    for log_id in held[:REVOCATION_CUT_LOGS_MAX]:
        contested_from = device.trust.contested_from(log_id)
        heads = logs[log_id].heads()
        if contested_from is None and heads:
            cut[log_id] = heads[-1]
        elif contested_from:
            (data, *others) = await device.read_entry(log_id, contested_from - 1)
            if others:
                raise StorageError(f"log {log_id.hex()} forks before the place where it is known to; check the store")
            cut[log_id] = Position(contested_from - 1, entry_id(data))
    return cut, sum(bool(logs[log_id].height) for log_id in held[REVOCATION_CUT_LOGS_MAX:])


def _priority(log: LogState) -> tuple[int, int, bytes]:
    """Sort key for a place in the cutoff: money logs by length, control logs by age, telemetry, then empty logs."""
    if not log.height:
        return 3, 0, log.log_id
    if log.genesis.lane is Lane.MONEY:
        return 0, -log.height, log.log_id
    # Oldest first, because changes to the venue document depend on earlier ones.
    return (1 if log.genesis.lane is Lane.CONTROL else 2), len(log.genesis.known_heads), log.log_id


async def _resolve_position(
    device: Device, certificate: DeviceCertificate, place: CutoffPosition
) -> tuple[bytes, Position]:
    """Find the one entry that a place means among what is held; one named in full need not be held here."""
    logs = device.node.frontier.logs
    found = [log_id for log_id in device.trust.logs_of(certificate.serial) if log_id.hex().startswith(place.log)]
    if len(place.log) == 2 * LOG_ID_BYTES and len(place.id) == 2 * ID_BYTES and not found:
        return bytes.fromhex(place.log), Position(place.seq, bytes.fromhex(place.id))
    if len(found) != 1:
        many = "not one log" if not found else "more than one log"
        raise BadCutoffPosition(
            f"{place.log!r} begins {many} of {certificate.name!r} that this office holds; nothing was signed. Give "
            f"more digits, or let the manager's device meet one that holds it"
        )
    (log_id,) = found
    entries = await device.read_entry(log_id, place.seq) if log_id in logs else []
    ids = [identifier for identifier in map(entry_id, entries) if identifier.hex().startswith(place.id)]
    if not ids and len(place.id) == 2 * ID_BYTES:
        return log_id, Position(place.seq, bytes.fromhex(place.id))
    if len(ids) != 1:
        choice = ", ".join(identifier.hex() for identifier in ids) or "none is held"
        raise BadCutoffPosition(
            f"{place} does not name one entry ({choice}); nothing was signed. Where the log forked, say which one: "
            f"LOG:SEQ:ID"
        )
    return log_id, Position(place.seq, ids[0])


def _sort_by_position(facts: set[Transaction]) -> tuple[Transaction, ...]:
    return tuple(sorted(facts, key=lambda fact: (fact.log, fact.seq, fact.entry_id)))
