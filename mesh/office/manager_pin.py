"""The manager's PIN, with which a till pays out or replaces a wristband without the ledger or the owner's proof.

The PIN is derived from the root key and a salt, and the venue configuration has only that salt and the PIN's hash. The
office can therefore show it again, also after a restore, although it is stored nowhere.
"""

import hmac
import secrets
from pathlib import Path

from mesh.office.location import STALL_OFFICE, stall_of
from mesh.office.manager import append_edit
from mesh.payments.entries.staff import SALT_BYTES, hash_pin
from mesh.payments.running.device import Device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.override_pin import is_override_pin, pin_from_digest
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, Authority, open_authority
from mesh.shell.identity.enrolment import REQUEST_FILE


def stored_pin(authority: Authority, salt: bytes) -> bytes:
    """Return the venue configuration's value for the PIN with this salt."""
    return salt + hash_pin(_derive_pin(authority, salt), salt)


def first_stored_pin(authority: Authority) -> bytes:
    # Two copies of an office that each create the first PIN must agree on it.
    return stored_pin(authority, _derive(authority, b"tapmesh/manager-pin-salt/1")[:SALT_BYTES])


def new_stored_pin(venue: Path) -> bytes:
    return stored_pin(open_authority(venue / AUTHORITY_DIRECTORY), secrets.token_bytes(SALT_BYTES))


def read_pin(venue: Path, config: VenueConfig) -> str | None:
    """Return the PIN, or None if there is none, or if it is a random one from an earlier release."""
    if not config.override_pin:
        return None
    pin = _derive_pin(open_authority(venue / AUTHORITY_DIRECTORY), config.override_pin[:SALT_BYTES])
    return pin if is_override_pin(config.override_pin, pin) else None


async def record_missing_pin(manager: Device, authority: Authority) -> None:
    """Give an upgraded event its PIN. One that has ended is left alone, because a new entry outdates its archive."""
    config, has_ended = manager.venue.document(), manager.views.closes.last_night() is not None
    if config is None or config.override_pin or has_ended or _is_stalls(authority):
        return
    await append_edit(manager, ConfigEdit(override_pin=first_stored_pin(authority)))


def _is_stalls(authority: Authority) -> bool:
    """Unlike :func:`mesh.office.location.stall_of`, this also knows a stall whose register is still being enrolled."""
    venue = authority.directory.parent.resolve()
    return (venue.name == STALL_OFFICE and (venue.parent / REQUEST_FILE).exists()) or stall_of(venue) is not None


def _derive_pin(authority: Authority, salt: bytes) -> str:
    return pin_from_digest(_derive(authority, b"tapmesh/manager-pin/1" + salt))


def _derive(authority: Authority, purpose: bytes) -> bytes:
    return hmac.digest(authority.key.private_bytes_raw(), purpose, "sha256")
