"""Restores an event from its backup into a new directory, completely or not at all.

The result counts as a copy (:mod:`mesh.shell.identity.restore_detection`), like a backup that was unpacked by hand. Its
office enrols nothing until it has synced, and its ledger stays off until the organiser resumes it.
"""

import secrets
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

import apsw

from gateway.office.backup import EVENT_MEMBER, LEDGER_MEMBER
from gateway.office.backup_archive import BackupTooLarge, DamagedBackup, ForeignFile, require_space, unpack_backup
from gateway.office.form_data import TEXT_BYTES_MAX, SpooledForm
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Role
from mesh.errors import TapmeshError
from mesh.limits import BACKUP_BYTES_MAX
from mesh.office.hosted import LEDGER_DIRECTORY, HostedState, read_hosted_state
from mesh.office.location import is_venue
from mesh.payments.service.settings import SETTINGS_FILE, read_settings_file
from mesh.progress import track
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, ROOT_KEY_FILE, open_authority
from mesh.shell.identity.keys import LINK_KEY_FILE, LOG_TOKEN_FILE, load_identity, read_device_certificates
from mesh.shell.identity.restore_detection import mark_as_copy
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.files import explain_write_errors, make_new_directory, rename_into_place, require_absent
from mesh.shell.system.lock import is_locked, lock_directory

RESTORE_ROUTE: Final = "/create/restore"
SEPARATE_LEDGER_DIRECTORY: Final = "separate-ledger"
_SCRATCH_PREFIX: Final = ".tapmesh-restore-"


@contextmanager
def receive_backup(venue: Path, content_type: str, form_bytes: int) -> Iterator[SpooledForm]:
    """Yield the upload's receiver, or raise a `TapmeshError`. Its file has no name, so even a crash leaves nothing."""
    bytes_max = BACKUP_BYTES_MAX + TEXT_BYTES_MAX
    if form_bytes > bytes_max:
        raise BackupTooLarge
    directory = venue.absolute().parent  # The directory for temporary files may be in memory.
    with explain_write_errors(venue), ExitStack() as stack:
        require_space(directory, form_bytes)
        spool = SpooledForm(content_type, stack.enter_context(TemporaryFile(dir=directory)), bytes_max)
        yield spool
        if spool.is_kept:
            stack.pop_all()


def restore_event(backup: IO[bytes], venue: Path) -> Path | None:
    """Create `venue`, which must be absent or empty, or raise a `TapmeshError` and leave nothing.

    Returns the directory of the backup's ledger if the office cannot run that itself.
    """
    if venue.is_symlink() or not venue.is_dir() or any(venue.iterdir()):
        require_absent(venue)
    with _scratch_directory(venue) as unpacked, explain_write_errors(venue):
        unpack_backup(backup, unpacked)
        _check_devices(unpacked)
        _check_databases(unpacked)
        is_separate = _mark_copies(unpacked / EVENT_MEMBER, unpacked / LEDGER_MEMBER)
        with suppress(OSError):
            venue.rmdir()  # Only if it is empty.
        rename_into_place(unpacked / EVENT_MEMBER, venue)
    return venue / SEPARATE_LEDGER_DIRECTORY if is_separate else None


@contextmanager
def _scratch_directory(venue: Path) -> Iterator[Path]:
    """Yield a new directory beside `venue`. Remove any that a killed office has left, which may have the root key."""
    for abandoned in venue.parent.glob(f"{_SCRATCH_PREFIX}*"):
        with suppress(OSError):
            if not is_locked(abandoned):
                shutil.rmtree(abandoned)
    directory = venue.with_name(_SCRATCH_PREFIX + secrets.token_hex(8))
    make_new_directory(directory)
    try:
        with lock_directory(directory):
            yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _check_devices(unpacked: Path) -> None:
    event = unpacked / EVENT_MEMBER
    if not is_venue(event):
        raise ForeignFile("it has no root key")
    if not (event / MANAGER_DIRECTORY / OWN_FILE).is_file():
        raise DamagedBackup("the office's own log is missing")
    ledgers = [path for path in (event / LEDGER_DIRECTORY, unpacked / LEDGER_MEMBER) if path.exists()]
    try:
        root = open_authority(event / AUTHORITY_DIRECTORY).root
        roots = [_read_root(directory) for directory in (event / MANAGER_DIRECTORY, *ledgers)]
    except TapmeshError as error:
        raise DamagedBackup("a key or a certificate is missing or invalid") from error
    if any(other.venue_id != root.venue_id for other in roots):
        raise DamagedBackup("its parts belong to different events")


def _read_root(device: Path) -> VenueRoot:
    """Check the device's keys too, unless one is in a token, which need not be plugged in yet."""
    return read_device_certificates(device)[0] if (device / LOG_TOKEN_FILE).exists() else load_identity(device).root


def _check_databases(unpacked: Path) -> None:
    """A checksum shows only that the file is as it was written, and a decompressed backup has none."""
    for path in track(sorted(unpacked.rglob("*.db")), "Checking the backup"):
        if path.with_name(f"{path.name}-wal").exists():
            continue  # Its main file may be incomplete by itself, and opening both would change them.
        flags = apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI
        try:
            with closing(apsw.Connection(f"{path.absolute().as_uri()}?immutable=1", flags=flags)) as database:
                is_intact = database.execute("PRAGMA quick_check(1)").get == "ok"
        except apsw.Error:
            is_intact = False
        if not is_intact:
            raise DamagedBackup(f"the database {path.relative_to(unpacked).as_posix()} cannot be read")


def _mark_copies(event: Path, separate: Path) -> bool:
    """Move a `separate` ledger into the event, and put the guards in place. Return True if it stays separate."""
    hosted = event / LEDGER_DIRECTORY
    is_hosted = read_hosted_state(hosted) is not HostedState.ABSENT
    if separate.exists() and not hosted.exists() and _can_host(separate):
        rename_into_place(separate, hosted)
        is_hosted = True
    mark_as_copy(event / AUTHORITY_DIRECTORY / ROOT_KEY_FILE)
    if is_hosted:
        mark_as_copy(hosted / LINK_KEY_FILE)
    if not separate.exists():
        return False
    rename_into_place(separate, event / SEPARATE_LEDGER_DIRECTORY)
    return True


def _can_host(ledger: Path) -> bool:
    """The office runs its ledger inside a gateway, and from the file. A database server has its own backups."""
    is_gateway = Role.GATEWAY in read_device_certificates(ledger)[1].roles
    return is_gateway and "ledger" not in read_settings_file(ledger / SETTINGS_FILE)
