"""Venue administration: create an event, enrol devices, edit the venue configuration and build bootstrap bundles.

Each `venue` argument is a directory with `authority/` (the root key, off the mesh) and `manager/` (the device that
publishes the authority's decisions). Certificates are published as DEVICE entries, so that every reader can verify
other devices' wristband signatures. Publishing follows the registry, so the next command completes an interrupted one.
"""

import secrets
import shutil
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from itertools import batched
from pathlib import Path
from typing import Final

import trio

from mesh.core.bundle_key import KEY_BYTES, key_id
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.device_name import folded_name
from mesh.core.enrolment import (
    EnrolmentRequest,
    EnrolmentResponse,
    encode_bootstrap_bundle,
    make_response,
    parse_bootstrap_bundle,
)
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.zone import plain_zone
from mesh.errors import LocalError
from mesh.office.chip_keys import distribute_chip_keys
from mesh.office.hosted import keeps_ledger
from mesh.office.join_codes import open_office, read_code_records
from mesh.office.location import STALL_OFFICE, stall_of
from mesh.office.manager import append_edit, open_manager
from mesh.office.manager_pin import first_stored_pin, record_missing_pin
from mesh.office.sign_off import record_retirements
from mesh.office.state import NoDocument
from mesh.office.traders.succession import inherit_traders
from mesh.payments.entries.night_mark import FirstNight
from mesh.payments.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.join import DeviceAssignment
from mesh.payments.formats.programs import needs_zone
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Publish, Refusal, Retire
from mesh.payments.running.device import Device, QuotaExhausted, open_device
from mesh.payments.running.key_distribution import distribute_missing_keys, publish_wristband_key
from mesh.payments.service.bootstrap_import import submit_bootstrap
from mesh.payments.service.night import open_holdings
from mesh.payments.service.settings import write_initial_settings
from mesh.payments.views.config.automerge_document import (
    CARD_ID_KEY_BYTES,
    EVENT_BYTES,
    BadEdit,
    ConfigEdit,
    ConfigFields,
    check_fields,
    make_initial_change,
)
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import current_night, find_nights, night_for_new_device
from mesh.shell.identity.authority import (
    AUTHORITY_DIRECTORY,
    MANAGER_DIRECTORY,
    Authority,
    create_authority,
    open_authority,
)
from mesh.shell.identity.enrolment import (
    REQUEST_FILE,
    install_certificate,
    make_device,
    read_request,
    require_no_certificate,
    validate_response,
)
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from mesh.shell.system.files import make_new_directory, rename_into_place, require_absent, write_new_file
from mesh.shell.system.lock import StoreInUse
from mesh.values import replace

_ZONES_PER_EDIT: Final = 200
"""This many of the longest device and zone names fit in one entry."""


class NotIssued(Refusal):
    """No certificate was issued for that name."""


class HasMacKey(LocalError):
    """The venue already has a MAC key for small chips; replacing it would invalidate their records."""


class HasRules(LocalError):
    """The event already uses the newest accounting rules."""


class OlderDevices(Refusal):
    """Some selling devices have not announced support for the newest accounting rules."""


async def create_venue(
    directory: Path,
    manager: str,
    fields: ConfigFields,
    *,
    is_test: bool = False,
    has_pin: bool = True,
    marker: str | None = None,
    complete: Callable[[Path], None] | None = None,
) -> VenueRoot:
    """Atomically create a venue directory with an authority, a manager called `manager` and a configuration.

    The event id and both wristband keys in `fields` are replaced with random ones. `is_test` marks a test event.
    Only a stall is created without a manager's PIN.
    `marker` names an empty file that the directory has from the start. `complete` may add more to it, in a thread.
    Returns the root certificate. Raises `LocalError` if the directory exists.
    """
    wristband_key = secrets.token_bytes(KEY_BYTES)
    generated = replace(
        fields,
        event=secrets.token_bytes(EVENT_BYTES),
        card_id_key=secrets.token_bytes(CARD_ID_KEY_BYTES),
        card_mac_key=None,
        card_key_id=key_id(wristband_key),
        rules=RULES_LATEST,
    )
    check_fields(generated)
    require_absent(directory)
    partial = directory.with_name(f".{directory.name}.{secrets.token_hex(8)}.partial")
    make_new_directory(partial)
    try:
        root = await _fill_venue(partial, manager, generated, wristband_key, is_test=is_test, has_pin=has_pin)
        if marker is not None:
            write_new_file(partial / marker, b"")
        if complete is not None:
            await trio.to_thread.run_sync(complete, partial)
        rename_into_place(partial, directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    return root


async def _fill_venue(
    directory: Path,
    manager: str,
    fields: ConfigFields,
    wristband_key: bytes | None = None,
    *,
    is_test: bool = False,
    has_pin: bool = False,
) -> VenueRoot:
    authority = create_authority(directory / AUTHORITY_DIRECTORY, fields.name, is_test=is_test)
    if has_pin:
        fields = replace(fields, override_pin=first_stored_pin(authority))
    request = make_device(directory / MANAGER_DIRECTORY, manager)
    certificate = authority.sign_request(request, frozenset({Role.MANAGER}))
    response = EnrolmentResponse(authority.root, certificate, ())
    install_certificate(directory / MANAGER_DIRECTORY, response)
    async with open_device(directory / MANAGER_DIRECTORY) as device:
        log_id = await device.open_lane(Lane.CONTROL)
        await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(log_id, fields))
        if wristband_key is not None:
            await publish_wristband_key(device, wristband_key)
    return authority.root


async def enrol(
    venue: Path, request: EnrolmentRequest, roles: frozenset[Role], zone: str | None = None
) -> tuple[DeviceCertificate, bytes]:
    """Issue and publish a certificate, and return it with the encoded response for :func:`accept_response`.

    Without `zone`, the device has the zone that the device list gives its name, if any. Raises `LocalError` if the
    name or a key is taken, `zone` is invalid, or the authority is a stale backup.
    """
    if zone is not None and zone not in (zones := (await edit_document(venue, ConfigEdit())).zones):
        raise LocalError(f"there is no zone {zone!r} (zones: {', '.join(zones)}); no device was enrolled")
    if Role.SETTLEMENT in roles and keeps_ledger(venue):
        raise LocalError(
            "the office's computer keeps this event's ledger; no second one was enrolled. To move it, add a Server "
            "under Devices in 'tapmesh office', and join with its code"
        )
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    certificate = authority.sign_request(request, roles)
    if zone is not None:
        open_office(venue).list_enrolled(DeviceAssignment(certificate.name, roles, zone))
    return certificate, make_response(authority.root, certificate, await build_bootstrap(venue))


async def enrol_locally(
    venue: Path, directory: Path, name: str, roles: frozenset[Role], zone: str | None
) -> tuple[DeviceCertificate, int]:
    """Enrol a device in `directory`. Return its certificate, and the number of entries that it imported."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    require_no_certificate(directory)
    # An interrupted enrolment leaves a request without a certificate. Resume from it.
    is_new = not (directory / REQUEST_FILE).exists()
    request = make_device(directory, name) if is_new else read_request(directory / REQUEST_FILE)
    if request.name != name:
        raise LocalError(
            f"{directory} is awaiting enrolment as {request.name!r}, not as {name!r}; no device was enrolled"
        )
    try:
        certificate, response = await enrol(venue, request, roles, zone)
    except LocalError:
        if is_new and all(device.log_key != request.log_key for device in authority.issued()):
            shutil.rmtree(directory)
        raise
    _, entries = accept_response(directory, response)
    if zone is not None:
        write_initial_settings(directory, zone)
    return certificate, entries


async def repeat_response(venue: Path, name: str) -> tuple[DeviceCertificate, bytes]:
    """Return an enrolled device's certificate and a new response for it, or raise :class:`NotIssued`."""
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    for certificate in authority.active_devices():
        if certificate.name == name:
            return certificate, make_response(authority.root, certificate, await build_bootstrap(venue))
    raise NotIssued(f"no device named {name!r} is enrolled in {venue}; 'tapmesh venue show' lists the known devices")


async def build_bootstrap(venue: Path) -> tuple[bytes, ...]:
    """Record pending changes, and return the encoded batches of a bootstrap bundle."""
    manager, authority = venue / MANAGER_DIRECTORY, open_authority(venue / AUTHORITY_DIRECTORY)
    async with open_manager(venue) as device:
        await record_pending_changes(device, authority)
    return export_bootstrap(load_identity(manager))


async def record_pending_changes(manager: Device, authority: Authority) -> None:
    """Log the certificates, retirements, zones, PIN and keys that the mesh lacks, as after an interrupted command."""
    await publish_certificates(manager, authority)
    await record_retirements(manager, authority)
    await _record_zones(manager, authority)
    with suppress(QuotaExhausted, BadEdit):  # Enrolment and revocation must work even then.
        await record_missing_pin(manager, authority)
    await distribute_missing_keys(manager)
    await distribute_chip_keys(manager, authority)


async def publish_certificates(manager: Device, authority: Authority) -> None:
    """Log the enrolments that the mesh lacks. Each certificate comes last, so an interrupted one is repeated whole."""
    issued, known = authority.issued(), {certificate.serial for certificate in manager.devices.all()}
    night = night_for_new_device(manager.views, manager.surroundings.unix_ms())
    for certificate in issued:
        if certificate.serial not in known:
            await inherit_traders(manager, certificate, issued)
            if night > 1 and certificate.roles & SELLING:
                await manager.append(Lane.CONTROL, Kind.FIRST_NIGHT, FirstNight(certificate.serial, night).encode())
            await manager.append(Lane.CONTROL, Kind.DEVICE, certificate.der)


async def _record_zones(manager: Device, authority: Authority) -> None:
    """Copy the zones of the device list into the venue configuration, where devices and dashboards read them."""
    if (config := manager.venue.document()) is None:
        return
    enrolled = {folded_name(device.name): device.name for device in authority.active_devices()}
    listed = {record.place.name: record.place.zone for record in read_code_records(authority) if record.place.zone}
    # A device that was enrolled by file may be spelt differently in the list. An exact match takes precedence.
    zones = {enrolled.get(folded_name(name), name): zone for name, zone in listed.items()} | listed
    recorded = dict(config.device_zones)
    changes = [(name, zone) for name, zone in zones.items() if zone != recorded.get(name) and zone in config.zones]
    with suppress(QuotaExhausted, BadEdit):  # Enrolment and revocation must work even then.
        await _append_zones(manager, changes)


async def pin_default_zone(venue: Path) -> str | None:
    """Record an event's only zone for the devices that rely on it, and return it if any do.

    Once a second zone is added, they would otherwise refuse to start. This includes those that have yet to join.
    """
    async with open_manager(venue) as manager:
        if (config := manager.venue.document()) is None or len(config.zones) != 1:
            return None
        names = {device.name for device in manager.devices.all() if needs_zone(device.roles)}
        with suppress(LocalError):  # A further manager has no device list.
            listed = (record.place for record in read_code_records(open_authority(venue / AUTHORITY_DIRECTORY)))
            names |= {place.name for place in listed if place.zone is None and needs_zone(place.roles)}
        changes = [(name, config.zones[0]) for name in sorted(names - dict(config.device_zones).keys())]
        await _append_zones(manager, changes)
    return config.zones[0] if changes else None


async def devices_in_zones(venue: Path, zones: Collection[str]) -> list[str]:
    """Return the names that the venue configuration places in these zones."""
    async with open_manager(venue) as manager:
        config, plain = manager.venue.document(), set(map(plain_zone, zones))
    return [] if config is None else [name for name, zone in config.device_zones if plain_zone(zone) in plain]


async def _append_zones(manager: Device, changes: Sequence[tuple[str, str]]) -> None:
    for part in batched(changes, _ZONES_PER_EDIT):
        await append_edit(manager, ConfigEdit(device_zones=part))


async def edit_document(venue: Path, edit: ConfigEdit) -> VenueConfig:
    """Apply `edit`, which may be empty, and return the venue configuration. Raises :class:`NoDocument`."""
    async with open_manager(venue) as device:
        if edit != ConfigEdit():
            await append_edit(device, edit)
        document = device.venue.document()
    if document is None:
        raise NoDocument(f"{venue} has no readable venue configuration: {device.venue.problem()}")
    return document


async def allow_small_chips(venue: Path) -> VenueConfig:
    """Add the MAC key for NTAG wristbands to an older configuration and return that, or raise :class:`HasMacKey`."""
    document = await edit_document(venue, ConfigEdit())
    if document.takes_small_chips:
        raise HasMacKey(f"{document.name} already accepts NTAG wristbands; its key was not changed")
    return await edit_document(venue, ConfigEdit(card_mac_key=secrets.token_bytes(CARD_MAC_KEY_BYTES)))


async def upgrade_rules(venue: Path) -> None:
    """Switch to the newest accounting rules. Raises `HasRules`, or `OlderDevices` unless all devices support them."""
    document = await edit_document(venue, ConfigEdit())
    stall = stall_of(venue)
    if rules_of(document.rules).is_latest:
        if stall:
            await update_stall_register(stall)  # An earlier switch may have been interrupted.
        raise HasRules(f"{document.name} already uses these rules; nothing was changed")
    active = open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
    if stall:  # Its register runs this very program, and sends its office no entries.
        with open_holdings(stall) as holdings:
            outdated, last_night = [], _last_night_with_returns(holdings.views)
    else:
        async with open_manager(venue) as device:
            outdated = device.views.rules.behind(active, RULES_LATEST)
            last_night = _last_night_with_returns(device.views)
    if outdated:
        names = ", ".join(certificate.name for certificate in outdated)
        raise OlderDevices(
            f"these devices are not known to run this version: {names}. They would keep using the old accounting "
            "rules, so nothing was changed. Update them, including any settlement service on a gateway. Start them",
            Publish().phrase(", sync this office with them ('{}')", " on this network"),
            ", then try again. For a device that is permanently gone, ",
            Retire(),
        )
    unchecked = None if rules_of(document.rules).caps_all_returns else last_night
    await edit_document(venue, ConfigEdit(rules=RULES_LATEST, unchecked_return_nights=unchecked))
    if stall:
        await update_stall_register(stall)


async def update_stall_register(stall: Path) -> None:
    """Pass the entries of a stall's office to its register, whether or not that is running."""
    data = encode_bootstrap_bundle(await build_bootstrap(stall / STALL_OFFICE))
    try:
        import_bootstrap(load_identity(stall), parse_bootstrap_bundle(data))
    except StoreInUse:
        submit_bootstrap(stall, data)


def _last_night_with_returns(views: DeviceViews) -> int | None:
    """A register that claims a future night counts as being in the current one."""
    nights = [totals.night for totals in views.deposits.totals() if totals.returned_minor]
    return min(max(nights), current_night(find_nights(views)).number) if nights else None


def accept_response(directory: Path, data: bytes) -> tuple[EnrolmentResponse, int]:
    """Complete a device's enrolment. Return the parsed response and the number of entries imported from it.

    Raises `PeerError` for an invalid response, and `LocalError` if the device is already enrolled.
    """
    response = validate_response(directory, data)
    install_certificate(directory, response)
    return response, import_bootstrap(load_identity(directory), response.starter)


def read_config(venue: Path) -> VenueConfig:
    """Return the office's current venue configuration."""
    return trio.run(edit_document, venue, ConfigEdit())
