"""Making the office's computer the ledger or a register, and resuming both after a restore."""

from itertools import chain, count
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Routes, Submission
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.store import wait_briefly
from mesh.core.device_name import folded_name
from mesh.errors import LocalError
from mesh.office.backup import read_backup_time_ms
from mesh.office.devices import DEVICE_KINDS
from mesh.office.hosted import LEDGER_DIRECTORY, REGISTER_DIRECTORY, REGISTER_NAME, HostedState
from mesh.office.registry_recovery import continue_from_backup
from mesh.office.venue import enrol_locally, read_config
from mesh.payments.views.config.document import VenueConfig
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.keys import LINK_KEY_FILE, read_device_certificates
from mesh.shell.identity.restore_detection import record_location
from mesh.shell.system.lock import lock_directory

LEDGER_NAME: Final = "Office ledger"

routes = Routes()


def host_ledger(venue: Path, zone: str | None = None) -> None:
    _host(venue / LEDGER_DIRECTORY, LEDGER_NAME, "server", zone)


def host_register(venue: Path, zone: str | None = None) -> str:
    """Return its name. After a restore, the lost computer's register still has the first choice."""
    taken = {folded_name(device.name) for device in open_authority(venue / AUTHORITY_DIRECTORY).active_devices()}
    names = chain([REGISTER_NAME], (f"{REGISTER_NAME} {number}" for number in count(2)))
    name = next(name for name in names if folded_name(name) not in taken)
    _host(venue / REGISTER_DIRECTORY, name, "both", zone)
    return name


@routes.action("/computer/register", "Setting up the register")
def add_register(form: Submission) -> Done:
    return Done(f"This computer now sells and tops up as {host_register(form.venue)}.")


@routes.action("/computer/resume", "Looking for the original")
def resume(form: Submission) -> Done:
    if not form.flag("original_is_off"):
        raise LocalError("make sure that the original is never started again, then tick the box")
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
        "when you close the night."
        for device in open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
        if device.name.startswith(REGISTER_NAME)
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


def _host(directory: Path, name: str, kind: str, zone: str | None) -> None:
    """Without a `zone`, a register goes where this computer's ledger is."""
    venue = directory.parent
    config = read_config(venue)
    trio.run(enrol_locally, venue, directory, name, DEVICE_KINDS[kind].roles, zone or own_zone(config))
    _enable(directory)


def _enable(directory: Path) -> None:
    if directory.name == LEDGER_DIRECTORY:
        trio.run(_begin_epoch, directory)
    record_location(directory / LINK_KEY_FILE)


async def _begin_epoch(directory: Path) -> None:
    """Create the ledger, so that it can be backed up at once, or have a copy ask for the entries that it lacks."""
    root, certificate = read_device_certificates(directory)
    store = locate_ledger(directory, root)
    with lock_directory(directory):
        async with store.write(certificate, lambda text: None, wait_briefly("Nothing was started"), new_epoch=True):
            pass
