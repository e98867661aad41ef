"""What the venue's office does: make an event, enrol devices, edit the venue document, hand out starters.

The office holds `DIR/authority` (the root key, off the mesh) and `DIR/manager` (a device that publishes what the
authority decided). Certificates are published as DEVICE entries, so that every reader knows every seal before doors.
Publishing goes by the register of issued certificates: what a command left undone is done by the next one.
"""

from __future__ import annotations

import secrets
import shutil
from dataclasses import replace
from pathlib import Path

from mesh.core.bundle_key import KEY_BYTES, key_id
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.enrolment import EnrolmentRequest, EnrolmentResponse, make_response
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.entries.rules import RULES_LATEST
from mesh.errors import LocalError
from mesh.shell.devices.device import open_device
from mesh.shell.devices.key_distribution import distribute_missing_keys, publish_wristband_key
from mesh.shell.identity.enrolment import install_certificate, make_device, validate_response
from mesh.shell.identity.keys import load_identity
from mesh.shell.office.authority import (
    AUTHORITY_DIRECTORY,
    MANAGER_DIRECTORY,
    Authority,
    create_authority,
    open_authority,
    open_manager,
)
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from mesh.shell.system.files import make_new_directory, rename_into_place, require_absent
from mesh.views.config.automerge_document import (
    CARD_ID_KEY_BYTES,
    EVENT_BYTES,
    ConfigEdit,
    ConfigFields,
    check_fields,
    make_change,
    make_initial_change,
)
from mesh.views.config.document import VenueConfig


class NotIssued(LocalError):
    """No certificate was issued for that name."""


class HasMacKey(LocalError):
    """The venue document has a key for small chips: a new one would make every record under it worthless."""


class HasRules(LocalError):
    """The event goes by these rules already."""


class OlderDevices(LocalError):
    """Some selling devices are not known to know the newest rules."""


class NoDocument(LocalError):
    """The manager's device holds no venue document that can be read."""


async def create_venue(directory: Path, manager: str, fields: ConfigFields, *, is_test: bool = False) -> VenueRoot:
    """Make an event in a new directory: authority, first manager, first venue document. All of it or nothing.

    `fields.event` and the two keys for cards are drawn here, whatever they hold. `is_test` makes it a test event.
    """
    card_key = secrets.token_bytes(KEY_BYTES)
    drawn = replace(
        fields,
        event=secrets.token_bytes(EVENT_BYTES),
        card_id_key=secrets.token_bytes(CARD_ID_KEY_BYTES),
        card_mac_key=None,
        card_key_id=key_id(card_key),
        rules=RULES_LATEST,
    )
    check_fields(drawn)
    require_absent(directory)
    partial = directory.with_name(f".{directory.name}.{secrets.token_hex(8)}.partial")
    make_new_directory(partial)
    try:
        root = await _fill_venue(partial, manager, drawn, card_key, is_test=is_test)
        rename_into_place(partial, directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    return root


async def _fill_venue(
    directory: Path, manager: str, fields: ConfigFields, card_key: bytes | None = None, *, is_test: bool = False
) -> VenueRoot:
    authority = create_authority(directory / AUTHORITY_DIRECTORY, fields.name, is_test=is_test)
    request = make_device(directory / MANAGER_DIRECTORY, manager)
    certificate = authority.sign_request(request, frozenset({Role.MANAGER}))
    answer = EnrolmentResponse(authority.root, certificate, ())
    install_certificate(directory / MANAGER_DIRECTORY, answer)
    async with open_device(directory / MANAGER_DIRECTORY) as device:
        log_id = await device.open_lane(Lane.CONTROL)
        await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(log_id, fields))
        if card_key is not None:
            await publish_wristband_key(device, card_key)
    return authority.root


async def enrol(venue: Path, request: EnrolmentRequest, roles: frozenset[Role]) -> tuple[DeviceCertificate, bytes]:
    """Sign a request, publish the certificate, and return it with the answer for the device."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    certificate = authority.sign_request(request, roles)
    return certificate, await _build_response(venue, authority, certificate)


async def repeat_response(venue: Path, name: str) -> tuple[DeviceCertificate, bytes]:
    """The answer for a device that is in the register already: its file was lost, or the command ended halfway."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    for certificate in authority.active_devices():
        if certificate.name == name:
            return certificate, await _build_response(venue, authority, certificate)
    raise NotIssued(f"no device called {name!r} is enrolled in {venue}; 'tapmesh venue show' lists those that are")


async def _build_response(venue: Path, authority: Authority, certificate: DeviceCertificate) -> bytes:
    return make_response(authority.root, certificate, await build_bootstrap(venue))


async def build_bootstrap(venue: Path) -> tuple[bytes, ...]:
    """The newest starter: the venue document and every certificate in the register, published first where needed."""
    manager = venue / MANAGER_DIRECTORY
    issued = open_authority(venue / AUTHORITY_DIRECTORY).issued()
    async with open_device(manager) as device:
        known = {certificate.serial for certificate in device.devices.all()}
        for certificate in issued:
            if certificate.serial not in known:
                await device.append(Lane.CONTROL, Kind.DEVICE, certificate.der)
        await distribute_missing_keys(device)
    return export_bootstrap(load_identity(manager))


async def edit_document(venue: Path, edit: ConfigEdit) -> VenueConfig:
    """Change the venue document as the manager; returns it as it is then."""
    async with open_manager(venue) as device:
        if edit != ConfigEdit():
            log_id = await device.open_lane(Lane.CONTROL)
            body = make_change(device.venue.changes(), log_id, edit)
            await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, body)
        document = device.venue.document()
    if document is None:
        raise NoDocument(f"{venue} has no readable venue document: {device.venue.problem()}")
    return document


async def allow_small_chips(venue: Path) -> VenueConfig:
    """Give a document that is older than them the key that records on NTAG wristbands need."""
    document = await edit_document(venue, ConfigEdit())
    if document.takes_small_chips:
        raise HasMacKey(f"{document.name} takes NTAG wristbands already; its key stays as it is")
    return await edit_document(venue, ConfigEdit(card_mac_key=secrets.token_bytes(CARD_MAC_KEY_BYTES)))


async def upgrade_rules(venue: Path) -> None:
    """Count money by the newest rules, once every reader and till has said that it knows them."""
    document = await edit_document(venue, ConfigEdit())
    if document.rules >= RULES_LATEST:
        raise HasRules(f"{document.name} counts by these rules already; nothing was changed")
    holders = open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
    async with open_manager(venue) as device:
        behind = device.views.rules.behind(holders, RULES_LATEST)
    if behind:
        names = ", ".join(one.name for one in behind)
        raise OlderDevices(
            f"not known to have this version: {names}. They would go on counting by the old rules, so nothing was "
            f"changed. Update each, and a gateway's settlement service too. Start it, let this office hear of it "
            f"('tapmesh venue publish'), then try again. One that is gone for good: 'tapmesh venue retire'"
        )
    await edit_document(venue, ConfigEdit(rules=RULES_LATEST))


def accept_response(directory: Path, data: bytes) -> tuple[EnrolmentResponse, int]:
    """Make the device in `directory` whole with an authority's answer; returns it and how many entries it brought."""
    answer = validate_response(directory, data)
    install_certificate(directory, answer)
    return answer, import_bootstrap(load_identity(directory), answer.starter)
