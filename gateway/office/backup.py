"""The full backup: one tar file with the office as `event` and the ledger's device as `ledger`. Both may be running.

A ledger that the office runs itself stays at `event/ledger`. Its register is left out, like every other.
"""

import errno
import os
import tarfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import apsw

from gateway.office.backup_status import add_confirmation, read_versions
from gateway.office.change_log import CHANGES_FILE
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.database import BUSY_MS, DATABASE_FILE
from mesh.core.kinds import Role
from mesh.errors import StorageError, TapmeshError
from mesh.office.backup import add_backup_time, make_portable
from mesh.office.hosted import LEDGER_DIRECTORY, HostedState, keeps_ledger, read_hosted_state
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.office.tickets.orders import TICKETS_DIRECTORY
from mesh.office.voucher_batches import VOUCHERS_DIRECTORY
from mesh.payments.remedies import Refusal, option
from mesh.progress import show_step
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.files import create_file, require_creatable

EXPORTS_DIRECTORY: Final = "exports"
BACKUP_PREFIX: Final = "full-backup"
EVENT_MEMBER: Final = "event"
LEDGER_MEMBER: Final = "ledger"
_SYSTEM_DEVICES: Final = Path("/var/lib/tapmesh")
_OFFICE_FILES: Final = (CHANGES_FILE, CLAIMS_FILE, EXPORTS_DIRECTORY, VOUCHERS_DIRECTORY, TICKETS_DIRECTORY)
_CACHES: Final = ("checkpoint.db*", "settlement-views.db*", "settlement-takings.*", "backends*.db*")
_OMITTED: Final = (*_CACHES, f"{DATABASE_FILE}*", "*.db-*", "lock", "lock.*", ".*", f"{BACKUP_PREFIX}*")


def require_no_move(venue: Path) -> None:
    """During a move, neither computer has a ledger that a restored office could run."""
    if read_hosted_state(venue / LEDGER_DIRECTORY) is HostedState.MOVING:
        raise Refusal(
            "the ledger is moving to a server, and would be missing, so no backup was written. Finish the server's "
            "setup, and then back up the office here and the ledger there"
        )


def find_default_ledger(venue: Path) -> Path | None:
    """Return the ledger's directory, unless this computer has none or several. The office has the sales anyway."""
    with suppress(Refusal):
        return find_ledger_directory(venue, None)
    return None


def find_ledger_directory(venue: Path, given: Path | None) -> Path:
    """Check `given`, or else find the event's only settlement service on this computer. Raises `Refusal`."""
    require_no_move(venue)
    if given is None and keeps_ledger(venue):
        return (venue / LEDGER_DIRECTORY).resolve()
    devices = open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
    services = [device for device in devices if Role.SETTLEMENT in device.roles]
    parents = (venue, venue.resolve().parent, Path(), _SYSTEM_DEVICES)
    nearby = (path for parent in parents for path in parent.glob("*/"))
    found = set()
    for directory in [given] if given else nearby:
        with suppress(TapmeshError, OSError):
            if read_device_certificates(directory)[1] in services:
                found.add(directory.resolve())
    if len(found) == 1:
        return found.pop()
    cause = "several ledgers of this event were" if found else "no readable ledger of this event was"
    raise Refusal(
        f"{cause} found {f'in {given}' if given else 'on this computer'}, so no backup was written. Give its directory",
        option(" with --ledger-dir"),
        ". If it runs elsewhere, back it up there, and ",
        option("add --no-ledger", "leave it out of this backup"),
    )


@show_step("Writing the backup")
def write_full_backup(venue: Path, ledger: Path | None, path: Path) -> dict[str, str]:
    """Create `path`, or raise a `TapmeshError` and leave no file. `venue` needs room for a copy of one database.

    Returns the versions that it covers, for :mod:`gateway.office.backup_status`.
    """
    versions = read_versions(venue)
    root = open_authority(venue / AUTHORITY_DIRECTORY).root
    require_creatable(path)
    with (
        _explain_full_disk(venue, path),
        create_file(path, private=True) as file,
        tarfile.open(fileobj=file, mode="w:gz", compresslevel=1, dereference=True) as archive,
        TemporaryDirectory(prefix=".backup-", dir=venue) as scratch,
    ):
        snapshot = Path(scratch, "snapshot")
        _add_member(archive, venue, EVENT_MEMBER)
        add_backup_time(archive)
        add_confirmation(archive, versions)
        for name in (AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, *_OFFICE_FILES):
            _add_tree(archive, venue / name, f"{EVENT_MEMBER}/{name}", snapshot)
        if ledger is not None:
            is_hosted = keeps_ledger(venue) and ledger.samefile(venue / LEDGER_DIRECTORY)
            name = f"{EVENT_MEMBER}/{LEDGER_DIRECTORY}" if is_hosted else LEDGER_MEMBER
            _add_tree(archive, ledger, name, snapshot)
            locate_ledger(ledger, root).back_up(snapshot)
            _add_member(archive, snapshot, f"{name}/{DATABASE_FILE}")
    return versions


@contextmanager
def _explain_full_disk(venue: Path, path: Path) -> Iterator[None]:
    """Name the disk that is full: the backup's own, or the event's, on which each database is copied first."""
    try:
        yield
    except StorageError as error:
        match error.__cause__:
            case apsw.FullError():
                directory = venue
            case apsw.IOError() as cause if getattr(cause, "extendedresult", None) == apsw.SQLITE_IOERR_SHMSIZE:
                directory = venue  # Even reading a database needs room, for the index of its write-ahead log.
            case OSError(errno=errno.ENOSPC, filename=filename):
                is_scratch = filename is not None and Path(filename).parent != path.parent
                directory = venue if is_scratch else path.parent
            case _:
                raise
        raise StorageError(
            f"the disk with {directory.absolute()} is full, so no backup was written. Free some space, and try again"
        ) from error


def _add_tree(archive: tarfile.TarFile, source: Path, name: str, snapshot: Path) -> None:
    if source.exists() and not os.access(source, os.R_OK):
        raise Refusal(f"this user cannot read {source}, so no backup was written")
    if source.is_dir():
        _add_member(archive, source, name)
        for child in sorted(source.iterdir()):
            if not any(map(child.match, _OMITTED)):
                _add_tree(archive, child, f"{name}/{child.name}", snapshot)
    elif source.is_file() and source.suffix == ".db":
        _copy_database(source, snapshot)
        _add_member(archive, snapshot, name)
        snapshot.unlink()
    elif source.is_file():
        _add_member(archive, source, name)


def _add_member(archive: tarfile.TarFile, source: Path, name: str) -> None:
    """Add a file or an empty directory."""
    archive.add(source, name, recursive=False, filter=make_portable)


def _copy_database(source: Path, target: Path) -> None:
    """Copy one committed state, including the write-ahead log."""
    target.touch(mode=0o600)
    try:
        with (
            closing(apsw.Connection(str(source), flags=apsw.SQLITE_OPEN_READONLY)) as original,
            closing(apsw.Connection(str(target))) as copy,
        ):
            original.set_busy_timeout(BUSY_MS)
            with copy.backup("main", original, "main") as backup:
                backup.step()
    except apsw.Error as error:
        cause = type(error).__name__  # The message of a failed copy is "not an error".
        raise StorageError(f"{source} cannot be copied ({cause}), so no backup was written") from error


def describe_backup(ledger: Path | None) -> list[str]:
    contents = "but not the ledger" if ledger is None else f"and the ledger in {ledger}"
    return [
        f"Backed up the office with its claims, {contents}.",
        "Keep the file safe, away from this computer. It has the root key and guests' bank details.",
    ]
