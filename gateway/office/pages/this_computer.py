"""Making the office's computer the ledger or a register, and resuming both after a restore."""

from pathlib import Path
from typing import Final

import trio

from gateway.office.child import wait_until_unlocked
from gateway.office.handlers import Done, Routes, Submission
from gateway.office.hosting import copy_entries
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.store import wait_briefly
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError
from mesh.limits import STORE_EPOCHS_MAX
from mesh.office.backup import read_backup_time_ms
from mesh.office.devices import DEVICE_KINDS, retire
from mesh.office.hosted import (
    LEDGER_DIRECTORY,
    REGISTER_DIRECTORY,
    REGISTER_NAME,
    SUPERSEDED_FILE,
    HostedState,
    is_office_register,
)
from mesh.office.manager import manager_holdings, open_manager
from mesh.office.registry_recovery import continue_from_backup
from mesh.office.traders.book import TraderBook
from mesh.office.venue import enrol_locally, read_config
from mesh.payments.formats.succession import sign_succession
from mesh.payments.remedies import Caution
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import CERTIFICATE_FILE, LINK_KEY_FILE, load_identity, read_device_certificates
from mesh.shell.identity.restore_detection import record_location
from mesh.shell.system.files import rename_into_place
from mesh.shell.system.lock import lock_directory

LEDGER_NAME: Final = "Office ledger"

routes = Routes()


def host_ledger(venue: Path, zone: str | None = None) -> None:
    _enrol(venue / LEDGER_DIRECTORY, LEDGER_NAME, "server", zone)
    _enable(venue / LEDGER_DIRECTORY)


def host_register(venue: Path, zone: str | None = None) -> None:
    _enrol(venue / REGISTER_DIRECTORY, REGISTER_NAME, "both", zone)
    record_location(venue / REGISTER_DIRECTORY / LINK_KEY_FILE)


@routes.action("/computer/register", "Setting up the register")
def add_register(form: Submission) -> Done:
    venue, register = form.venue, form.office.hosting.register
    form.sync()  # The backup may be older than the previous register, or than its bar.
    warnings = []
    if register.state is HostedState.REMOVED or not (register.directory / CERTIFICATE_FILE).exists():
        warnings = _enrol_successor(form)
    elif register.state is not HostedState.ABSENT:  # Otherwise, finish an interrupted attempt.
        raise LocalError("this computer already has a register. Nothing was changed")
    # Its bootstrap bundle lacks what another office did after the backup, and its first sale must not.
    copy_entries(venue / MANAGER_DIRECTORY, register.directory)
    record_location(register.directory / LINK_KEY_FILE)
    _, certificate = read_device_certificates(register.directory)
    summary = f"This computer now sells and tops up as {certificate.name}."
    return Done(summary, _describe_place(venue, certificate), *warnings)


def _enrol_successor(form: Submission) -> list[Caution]:
    """Replace the office's previous register, if any. Its bar, trader, menu, staff and stock all follow its name."""
    register, authority = form.office.hosting.register, open_authority(form.venue / AUTHORITY_DIRECTORY)
    authority.require_up_to_date()
    previous = max(filter(is_office_register, authority.issued()), key=lambda one: one.receipt_series, default=None)
    if previous is not None and previous in authority.active_devices():
        _retire_previous(form, previous)
    warnings = _set_aside(register.directory) if register.state is HostedState.REMOVED else []
    name = REGISTER_NAME if previous is None else previous.name
    _enrol(register.directory, name, "both", read_config(form.venue).zone_of(name))
    return warnings


def _retire_previous(form: Submission, previous: DeviceCertificate) -> None:
    if previous.serial in form.office.sync.reached_serials:
        raise LocalError(f"{previous.name} is still running elsewhere. Nothing was changed: stop that office first")
    lines = [
        _describe_place(form.venue, previous),
        "This computer takes its place, with the same name, menu, staff and stock.",
        "The old register will be retired. Its sales stay valid. Write it off when you close the night.",
        "Its own settings, such as a printer or a connected card terminal, were not in the backup.",
    ]
    form.confirm("text_preview.html", button="Take over", title=f"Take over from {previous.name}?", lines=lines)
    trio.run(retire, form.venue, previous.fingerprint)


def _describe_place(venue: Path, register: DeviceCertificate) -> str:
    with manager_holdings(venue) as holdings:
        bar = holdings.views.venue.bars().group_of(register.name)
        night = current_night(find_nights(holdings.views)).number
        seller = TraderBook.read(holdings).holder(register.serial, night, bar=bar) or "the organiser"
    return f"{register.name} is {f'in {bar}' if bar else 'on its own'}, and sells for {seller}."


def _set_aside(directory: Path) -> list[Caution]:
    """Keep a removed register's files, because they have its settings and its own copy of its sales."""
    trio.run(wait_until_unlocked, directory)
    failure = copy_entries(directory, directory.with_name(MANAGER_DIRECTORY))
    series = read_device_certificates(directory)[1].receipt_series
    rename_into_place(directory, former := directory.with_name(f"former-{REGISTER_DIRECTORY}-{series}"))
    return [Caution(f"Some of the old register's sales are only in {former}: {failure}.")] if failure else []


@routes.action("/computer/resume", "Looking for the original")
def resume(form: Submission) -> Done:
    if not form.flag("original_is_off"):
        raise LocalError("make sure that no other computer runs this event, then tick the box")
    reached = form.sync()  # This also brings the revocation of a ledger that has moved since.
    hosting = form.office.hosting
    copies = [
        program.directory for program in (hosting.ledger, hosting.register) if program.state is HostedState.COPIED
    ]
    if not copies:
        raise LocalError("there is nothing to resume on this computer. Nothing was started")
    devices = [read_device_certificates(directory)[1] for directory in copies]
    for device in devices:
        if device.serial in form.office.sync.reached_serials:
            raise LocalError(f"{device.name} is still running elsewhere. Nothing was started: stop that office first")
    if form.office.is_restored and not any(reached):  # A sync with its own ledger would end the warnings unnoticed.
        _accept_loss(form)
    for directory in copies:
        _enable(directory)
    lines = [f"This computer now runs {' and '.join(device.name for device in devices)}."]
    if hosting.register.state is HostedState.ABSENT:
        lines += _describe_lost_registers(form.venue)
    return Done(*lines)


def _describe_lost_registers(venue: Path) -> list[str]:
    """No backup has the office's register, so explain in advance why it is reported as silent."""
    return [
        f"{device.name} was on the old computer, and stays silent. The sales that it had synced are safe. Write it off "
        "when you close the night. To sell in its place, choose 'Use this computer as a register'."
        for device in open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
        if is_office_register(device)
    ]


@routes.action("/computer/continue", "Looking for devices")
def continue_alone(form: Submission) -> Done:
    form.sync()
    if not form.office.is_restored:
        return Done("The office no longer waits for a device, so nothing was given up.")
    _accept_loss(form)
    return Done("The event continues from the backup, without what happened after it.")


def _accept_loss(form: Submission) -> None:
    form.confirm("restore_preview.html", button="Continue from the backup", backup_ms=read_backup_time_ms(form.venue))
    continue_from_backup(form.venue)


def own_zone(config: VenueConfig) -> str:
    """Return the zone of this computer's devices, which is the first that the organiser typed."""
    return config.zone_of(LEDGER_NAME) or config.zone_of(REGISTER_NAME) or config.zones[0]


def _enrol(directory: Path, name: str, kind: str, zone: str | None) -> None:
    """Without a `zone`, a register goes where this computer's ledger is."""
    venue = directory.parent
    config = read_config(venue)
    trio.run(enrol_locally, venue, directory, name, DEVICE_KINDS[kind].roles, zone or own_zone(config))


def _enable(directory: Path) -> None:
    if directory.name == LEDGER_DIRECTORY:
        epoch = trio.run(_begin_epoch, directory)
        trio.run(_end_earlier_epochs, directory, epoch)
    record_location(directory / LINK_KEY_FILE)
    (directory / SUPERSEDED_FILE).unlink(missing_ok=True)


async def _begin_epoch(directory: Path) -> bytes:
    """Create the ledger, so that it can be backed up at once, or have a copy ask for the entries that it lacks."""
    root, certificate = read_device_certificates(directory)
    store, on_waiting = locate_ledger(directory, root), wait_briefly("Nothing was started")
    with lock_directory(directory):
        async with store.write(certificate, lambda text: None, on_waiting, new_epoch=True) as held:
            return held.ledger.epoch


async def _end_earlier_epochs(directory: Path, epoch: bytes) -> None:
    """Publish the succession that stops the original, if it ever comes back (:mod:`gateway.takeover`)."""
    ledger = load_identity(directory)
    async with open_manager(directory.parent) as manager:
        if earlier := sorted(manager.views.receipts.live_epochs(ledger.certificate))[:STORE_EPOCHS_MAX]:
            succession = sign_succession(ledger.signer.sign, epoch, earlier, ledger.certificate.der)
            await manager.append(Lane.CONTROL, Kind.SUCCESSION, succession)
