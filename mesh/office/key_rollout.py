"""Turn keyed wristbands on and off, and rotate their sales key (docs/spec/wristband-keys.md).

A key is first sent, and activated only once every reader and till has confirmed it. :func:`turn_on` and :func:`rotate`
do as much as is possible now, and are called again after the office has synced.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

import trio

from mesh.core.bundle_key import key_id
from mesh.core.certificate import DeviceCertificate
from mesh.errors import LocalError
from mesh.office.chip_keys import derive_secrets, distribute_chip_keys, key_recipients
from mesh.office.manager import append_edit, open_manager
from mesh.office.state import OfficeState
from mesh.payments.entries import wristband_record
from mesh.payments.formats.chip_keys import ADMIN_KEY, LAST_GENERATION
from mesh.payments.remedies import Revoke, advise
from mesh.payments.running.device import Device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.membership.chip_keys import KeySettings, confirmation_ids, sent_keys
from mesh.payments.views.night.undelivered import locate_devices
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, Authority, open_authority


class KeysRefused(LocalError):
    """The request cannot be carried out; nothing was changed."""


class Readiness(Enum):
    READY = "ready"
    NOT_SENT = "not_sent"
    """The office has not sealed all its keys. If that lasts, its certificate's link key is unusable."""
    UNCONFIRMED = "unconfirmed"


@dataclass(frozen=True, slots=True)
class KeyHolder:
    device: DeviceCertificate
    zone: str | None
    readiness: Readiness


@dataclass(frozen=True, slots=True)
class KeyStatus:
    settings: KeySettings
    holders: tuple[KeyHolder, ...]
    """The readers and tills in service, by name."""
    revoked: Mapping[DeviceCertificate, frozenset[int]]
    """The revoked devices that were sent keys, with their key numbers."""

    @property
    def waiting(self) -> list[KeyHolder]:
        return [holder for holder in self.holders if holder.readiness is not Readiness.READY]

    @property
    def stolen_tills(self) -> list[DeviceCertificate]:
        """The revoked devices that have all five masters, so that no rotation locks them out."""
        return [device for device, numbers in self.revoked.items() if ADMIN_KEY in numbers]

    @property
    def stolen_readers(self) -> list[DeviceCertificate]:
        """The other revoked devices that have the newest generation sent."""
        newest = self.settings.distributed
        return [device for device, numbers in self.revoked.items() if newest in numbers and ADMIN_KEY not in numbers]

    @property
    def rotations_left(self) -> int:
        return LAST_GENERATION - max(self.settings.distributed, 1)


@dataclass(frozen=True, slots=True)
class RolloutStep:
    status: KeyStatus
    has_changed: bool
    """True if this step recorded something that has to be published."""
    is_complete: bool


def key_status(manager: Device, authority: Authority, also_revoked: Iterable[int] = ()) -> KeyStatus:
    """`also_revoked` has the serials of devices whose revocation is being previewed."""
    views = manager.views
    settings, zones = KeySettings.of(views.venue.document()), locate_devices(views, {})

    def readiness(device: DeviceCertificate) -> Readiness:
        entitled = settings.entitlement(device.roles)
        if not sent_keys(views.chip_keys, settings, device.serial).issuperset(entitled):
            return Readiness.NOT_SENT
        asked = [wristband_record.key_id(device.log_key)]
        is_unconfirmed = views.confirmations.unconfirmed(confirmation_ids(settings, entitled), asked)
        return Readiness.UNCONFIRMED if is_unconfirmed else Readiness.READY

    holders = (KeyHolder(one, zones.get(one.serial), readiness(one)) for one in key_recipients(manager, authority))
    serials = {*views.trust.revocations.serials(), *(statement.serial for statement in authority.revocations())}
    serials.update(also_revoked)
    revoked = sorted((one for one in views.devices.all() if one.serial in serials), key=lambda one: one.name)
    sent = {device: frozenset(sent_keys(views.chip_keys, settings, device.serial)) for device in revoked}
    return KeyStatus(settings, tuple(holders), {device: numbers for device, numbers in sent.items() if numbers})


async def read_key_status(venue: Path) -> KeyStatus:
    async with _open_office(venue) as (manager, authority, _):
        return key_status(manager, authority)


def roll_out(venue: Path, advance: Callable[[], Awaitable[RolloutStep]], sync: Callable[[], bool]) -> RolloutStep:
    """Sync and advance in turns, until the change is complete and published or has to wait for devices.

    Call it outside trio. `sync` returns True if it reached a device.
    """
    is_connected = bool(trio.run(read_key_status, venue).holders) and sync()
    step = trio.run(advance)
    while step.has_changed and is_connected:
        is_connected = sync()
        if step.is_complete:
            break
        step = trio.run(advance)
    return step


async def turn_on(venue: Path, *, keyed_only: bool | None = None, in_bulk: bool | None = None) -> RolloutStep:
    """Send the keys, and turn keyed wristbands on if all devices have confirmed them. None keeps a setting.

    Raises :class:`KeysRefused`.
    """
    async with _open_office(venue) as (manager, authority, config):
        authority.require_up_to_date()
        before = key_status(manager, authority)
        if in_bulk and not before.settings.in_bulk:
            _require_no_admin_key(manager, before.settings)
        key_ids = b"".join(map(key_id, derive_secrets(authority, config)))
        has_changed = await _set(manager, chip_key_ids=key_ids, keyed_in_bulk=in_bulk)
        has_changed |= await distribute_chip_keys(manager, authority)
        status = key_status(manager, authority)
        if status.settings.is_on:
            has_changed |= await _set(manager, keyed_only=keyed_only)
        elif not status.waiting:
            generation = status.settings.distributed
            has_changed |= await _set(manager, keyed_wristbands=True, keyed_only=keyed_only, key_generation=generation)
        status = key_status(manager, authority)
        return RolloutStep(status, has_changed, status.settings.is_on)


async def turn_off(venue: Path) -> RolloutStep:
    """Stop personalising wristbands and accept unkeyed chips. Keyed wristbands keep paying."""
    async with _open_office(venue) as (manager, authority, _):
        authority.require_up_to_date()
        has_changed = await _set(manager, keyed_wristbands=False, keyed_only=False)
        return RolloutStep(key_status(manager, authority), has_changed, is_complete=True)


async def rotate(venue: Path) -> RolloutStep:
    """Send the next generation if a revoked reader has the newest, and activate it if all devices have confirmed it.

    Raises :class:`KeysRefused` if a rotation would lock nobody out, or none is left.
    """
    async with _open_office(venue) as (manager, authority, _):
        authority.require_up_to_date()
        status, has_changed = key_status(manager, authority), False
        if status.stolen_readers and status.rotations_left:
            has_changed = await _set(manager, key_generation_sent=status.settings.distributed + 1)
        elif status.settings.distributed <= max(status.settings.active, 1):
            raise KeysRefused(advise(_why_not_rotated(status), ". Nothing was changed"))
        has_changed |= await distribute_chip_keys(manager, authority)
        status = key_status(manager, authority)
        if not status.waiting:
            has_changed |= await _set(manager, key_generation=status.settings.distributed)
        return RolloutStep(key_status(manager, authority), has_changed, is_complete=not status.waiting)


def _why_not_rotated(status: KeyStatus) -> str:
    if not status.settings.names:
        return "this event does not use keyed wristbands, so there is no key to rotate"
    if status.stolen_readers:
        return (
            "all three rotations have been used, so the revoked reader keeps a working wristband key. The offline "
            "limits and double-spend detection still apply"
        )
    if status.stolen_tills:
        names = ", ".join(device.name for device in status.stolen_tills)
        return f"a rotation would not help: a till has every key generation, and so has the revoked {names}"
    problem = f"no revoked device has key generation {status.settings.distributed}, so there is nothing to rotate"
    return advise(problem, ". If a reader was stolen, first ", Revoke())


def _require_no_admin_key(manager: Device, settings: KeySettings) -> None:
    views = manager.views
    if names := [
        one.name for one in views.devices.all() if ADMIN_KEY in sent_keys(views.chip_keys, settings, one.serial)
    ]:
        raise KeysRefused(
            f"all five keys were already sent to {', '.join(sorted(names))}, and cannot be taken back. Nothing was "
            "changed. You can still personalise wristbands at the office with 'tapmesh wristband personalise'"
        )


async def _set(manager: Device, **fields: Any) -> bool:
    """Record the fields that differ from the configuration, where absent equals 0. Return False if none does."""
    config = manager.venue.document()
    changes: dict[str, Any] = {
        name: int(value) if isinstance(value, bool) else value
        for name, value in fields.items()
        if value is not None and value != (getattr(config, name) or 0)
    }
    if changes:
        await append_edit(manager, ConfigEdit(**changes))
    return bool(changes)


@asynccontextmanager
async def _open_office(venue: Path) -> AsyncIterator[tuple[Device, Authority, VenueConfig]]:
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as manager:
        yield manager, authority, OfficeState.of(venue, manager).config
