"""Restores an event or a stall from its backup into a new directory, completely or not at all.

The result counts as a copy (:mod:`mesh.shell.identity.restore_detection`), like a backup that was unpacked by hand. Its
office enrols nothing until it has synced, and its ledger stays off until the organiser resumes it.
"""

import os
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

import apsw

from gateway.office.backup import LEDGER_MEMBER
from gateway.office.backup_archive import BackupTooLarge, DamagedBackup, ForeignFile, require_space, unpack_backup
from gateway.office.backup_encryption import decrypt, is_encrypted
from gateway.office.form_data import TEXT_BYTES_MAX, SpooledForm
from gateway.office.recovery_key import RecoveryKey
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Role
from mesh.errors import LocalError, TapmeshError
from mesh.limits import BACKUP_BYTES_MAX
from mesh.office.backup import read_backup_time_ms
from mesh.office.backup_remains import RESTORE_SCRATCH, remove_remains, scratch_directory
from mesh.office.hosted import (
    LEDGER_DIRECTORY,
    SUPERSEDED_FILE,
    HostedState,
    is_superseded,
    keeps_ledger,
    read_hosted_state,
)
from mesh.office.location import is_stall_directory, stall_of, venue_of
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.remedies import Caution
from mesh.payments.service.settings import SETTINGS_FILE, read_settings_file
from mesh.progress import track
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, ROOT_KEY_FILE, open_authority
from mesh.shell.identity.keys import LINK_KEY_FILE, LOG_TOKEN_FILE, load_identity, read_device_certificates
from mesh.shell.identity.restore_detection import mark_as_copy, mark_as_recovered_before
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.files import (
    explain_write_errors,
    make_new_directory,
    rename_into_place,
    replace_file,
    require_absent,
)

RESTORE_ROUTE: Final = "/create/restore"
_SEPARATE_LEDGER_DIRECTORY: Final = "separate-ledger"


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


def restore_event(
    backup: IO[bytes], directory: Path, ask_key: Callable[[], str], *, allows_stall: bool = False
) -> None:
    """Create `directory`, which must be absent or empty, or raise a `TapmeshError` and leave nothing.

    `ask_key` returns the recovery key as it was typed. Backups from releases up to 0.7 need none.
    """
    if directory.is_symlink() or not directory.is_dir() or any(directory.iterdir()):
        require_absent(directory)
    key = RecoveryKey.parse(ask_key()) if is_encrypted(backup) else None
    remove_remains(directory)
    with explain_write_errors(directory), scratch_directory(directory.parent, RESTORE_SCRATCH) as scratch:
        unpacked = scratch / "unpacked"
        keys = _unpack(backup, key, unpacked)
        event = _find_event(keys)
        _check_databases(unpacked)
        for path, content in keys.items():
            replace_file(path, content, mode=0o600)
        stall, separate = stall_of(event), event.with_name(LEDGER_MEMBER)
        if stall and not allows_stall:
            raise LocalError(
                "this is the backup of a stall, which needs no office. Nothing was restored. Run 'tapmesh venue "
                "restore FILE DIRECTORY', and open the stall as before"
            )
        separate_ledger = separate if separate != event and separate.exists() else None
        _check_devices(event, [device for device in (stall, separate_ledger) if device])
        _mark_copies(event, separate_ledger)
        remove_remains(event)  # A directory that was packed by hand has them too.
        with suppress(OSError):
            directory.rmdir()  # Only if it is empty.
        rename_into_place(stall or event, directory)


def describe_restore(directory: Path) -> Iterator[str]:
    is_stall, venue = is_stall_directory(directory), venue_of(directory)
    backup_ms = read_backup_time_ms(venue)
    made = f" of {format_local_minute(backup_ms)}" if backup_ms else ""
    yield f"Restored the {'stall' if is_stall else 'event'} from the backup{made}."
    if is_stall:
        yield Caution("Later sales are missing, and their receipt numbers will repeat. Never sell from both copies.")
    elif (separate := venue / _SEPARATE_LEDGER_DIRECTORY).exists():
        yield Caution(
            f"The backup has a ledger that the office cannot run. It is now in {separate.absolute()}. Once the "
            "original is off for good, start it from there, as you did on the old computer."
        )
    elif not keeps_ledger(venue):
        yield "It has no ledger. One on a server carries on. If that is lost too, replace it under Devices."


def _unpack(backup: IO[bytes], key: RecoveryKey | None, directory: Path) -> dict[Path, bytes]:
    make_new_directory(directory)
    if key is None:
        return unpack_backup(backup, directory)
    size_bytes = os.fstat(backup.fileno()).st_size
    if size_bytes > BACKUP_BYTES_MAX:
        raise BackupTooLarge
    require_space(directory, size_bytes)
    with TemporaryFile(dir=directory) as plain:
        decrypt(backup, key, plain)
        plain.seek(0)
        return unpack_backup(plain, directory)


def _find_event(keys: Collection[Path]) -> Path:
    """A directory that was packed by hand may have any name and depth, and other events inside it."""
    found = {path.parent.parent for path in keys if path.parts[-2:] == (AUTHORITY_DIRECTORY, ROOT_KEY_FILE)}
    events = [event for event in found if found.isdisjoint(event.parents)]
    if len(events) != 1:
        raise ForeignFile("it has the root keys of several events" if events else "it has no root key")
    return events[0]


def _check_devices(event: Path, others: Collection[Path]) -> None:
    if not (event / MANAGER_DIRECTORY / OWN_FILE).is_file():
        raise DamagedBackup("the office's own log is missing")
    devices = [path for path in (event / MANAGER_DIRECTORY, event / LEDGER_DIRECTORY, *others) if path.exists()]
    try:
        root = open_authority(event / AUTHORITY_DIRECTORY).root
        roots = [_read_root(directory) for directory in devices]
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


def _mark_copies(event: Path, separate: Path | None) -> None:
    """Move a `separate` ledger into the event, and put the guards in place."""
    hosted = event / LEDGER_DIRECTORY
    is_hosted = read_hosted_state(hosted) is not HostedState.ABSENT
    if separate and not hosted.exists() and _can_host(separate):
        rename_into_place(separate, hosted)
        is_hosted = True
    elif separate:
        rename_into_place(separate, event / _SEPARATE_LEDGER_DIRECTORY)
    mark_as_copy(event / AUTHORITY_DIRECTORY / ROOT_KEY_FILE)
    if is_hosted:
        mark_as_copy(hosted / LINK_KEY_FILE)
    if is_superseded(hosted):
        # The laptop had stopped following the event. What it had of the other office must not pass for a sync.
        (hosted / SUPERSEDED_FILE).unlink()
        mark_as_recovered_before(event / AUTHORITY_DIRECTORY / ROOT_KEY_FILE)


def _can_host(ledger: Path) -> bool:
    """The office runs its ledger inside a gateway, and from the file. A database server has its own backups."""
    is_gateway = Role.GATEWAY in read_device_certificates(ledger)[1].roles
    return is_gateway and "ledger" not in read_settings_file(ledger / SETTINGS_FILE)
