"""The full backup: one encrypted tar file of the office and the ledger's device, or of a stall. All may be running.

The office is `event`. A ledger that it runs itself stays at `event/ledger`, and another is `ledger`. The office's
register is left out, like every other. But no other device has a stall's sales, so all of that goes into `stall`.
"""

import errno
import io
import os
import tarfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final

import apsw

from gateway.office.backup_encryption import encrypt_into, is_encrypted_to
from gateway.office.backup_status import read_versions, record_backup, restored_markers
from gateway.office.change_log import CHANGES_FILE
from gateway.office.recovery_key import RecoveryKey
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.database import BUSY_MS, DATABASE_FILE
from mesh.core.kinds import Role
from mesh.errors import StorageError, TapmeshError
from mesh.office.backup_remains import BACKUP_SCRATCH, remove_plain_partial_backups, remove_remains, scratch_directory
from mesh.office.hosted import LEDGER_DIRECTORY, HostedState, keeps_ledger, read_hosted_state
from mesh.office.location import STALL_OFFICE, stall_of
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.office.tickets.orders import TICKETS_DIRECTORY
from mesh.office.voucher_batches import VOUCHERS_DIRECTORY
from mesh.payments.remedies import Refusal, option
from mesh.progress import show_step
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import create_file, explain_write_errors, find_partial_files, require_creatable
from mesh.shell.system.process import user_id

EXPORTS_DIRECTORY: Final = "exports"
BACKUP_PREFIX: Final = "full-backup"
LEDGER_MEMBER: Final = "ledger"
_EVENT_MEMBER: Final = "event"
_STALL_MEMBER: Final = "stall"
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


def find_ledger_directory(venue: Path, given: Path | None) -> Path | None:
    """Check `given`, or else find the event's only ledger on this computer, unless it has none. Raises `Refusal`."""
    require_no_move(venue)
    if given is None and keeps_ledger(venue):
        return (venue / LEDGER_DIRECTORY).resolve()
    devices = open_authority(venue / AUTHORITY_DIRECTORY).active_devices()
    services = [device for device in devices if Role.SETTLEMENT in device.roles]
    if not services and given is None:
        return None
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


def save_backup(venue: Path, ledger: Path | None, path: Path) -> None:
    """Create `path`, or raise a `TapmeshError` and leave no file. `venue` needs room for a copy of one database."""
    home = stall_of(venue) or venue
    if path.resolve().is_relative_to(home.resolve()):
        raise Refusal(f"a file in {home} would be lost with it, so no backup was written. Choose one on another disk")
    require_creatable(path)
    _remove_interrupted_backups(venue, path)
    with _explain_full_disk(venue, path), create_file(path, private=True) as file:
        versions = _write_backup(venue, ledger, file)
    record_backup(venue, versions)  # The operator chose its place, so nothing is left to confirm.


def prepare_download(venue: Path, ledger: Path | None) -> tuple[IO[bytes], dict[str, str]]:
    """Return a new backup, and its versions. The file has no name, so nothing is left once the caller closes it."""
    path = venue / BACKUP_PREFIX
    with _explain_full_disk(venue, path), explain_write_errors(path), ExitStack() as stack:
        file = stack.enter_context(TemporaryFile(dir=venue))
        versions = _write_backup(venue, ledger, file)
        file.flush()
        stack.pop_all()
    return file, versions


@show_step("Writing the backup")
def _write_backup(venue: Path, ledger: Path | None, file: IO[bytes]) -> dict[str, str]:
    """Return the versions that it covers, for :mod:`gateway.office.backup_status`."""
    versions = read_versions(venue)
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    remove_remains(venue)
    with (
        encrypt_into(file, RecoveryKey.derive(authority)) as plain,
        tarfile.open(fileobj=plain, mode="w:gz", compresslevel=1, dereference=True) as archive,
        scratch_directory(venue, BACKUP_SCRATCH) as scratch,
    ):
        snapshot, event = scratch / "snapshot", _EVENT_MEMBER
        if stall := stall_of(venue):
            _add_tree(archive, stall, _STALL_MEMBER, snapshot, without=STALL_OFFICE)
            event = f"{_STALL_MEMBER}/{STALL_OFFICE}"
        _add_member(archive, venue, event)
        for name, content in restored_markers(versions).items():
            _add_marker(archive, f"{event}/{name}", content)
        for name in (AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, *_OFFICE_FILES):
            _add_tree(archive, venue / name, f"{event}/{name}", snapshot)
        if ledger is not None:
            is_hosted = keeps_ledger(venue) and ledger.samefile(venue / LEDGER_DIRECTORY)
            name = f"{event}/{LEDGER_DIRECTORY}" if is_hosted else LEDGER_MEMBER
            _add_tree(archive, ledger, name, snapshot)
            locate_ledger(ledger, authority.root).back_up(snapshot)
            _add_member(archive, snapshot, f"{name}/{DATABASE_FILE}")
    return versions


def _remove_interrupted_backups(venue: Path, path: Path) -> None:
    """Remove their hidden files from beside `path`."""
    remove_plain_partial_backups(path.parent)
    remove_remains(venue)
    if any(venue.glob(f"{BACKUP_SCRATCH}*")):
        return  # Another backup is running, and one of those files may be its own.
    key = RecoveryKey.derive(open_authority(venue / AUTHORITY_DIRECTORY))
    for partial in find_partial_files(path.parent):
        with suppress(OSError):
            with partial.open("rb") as file:
                is_backup = is_encrypted_to(file, key)
            if is_backup or partial.name.startswith(f".{path.name}."):
                partial.unlink()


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


def _add_tree(archive: tarfile.TarFile, source: Path, name: str, snapshot: Path, *, without: str = "") -> None:
    if source.exists() and not os.access(source, os.R_OK):
        raise Refusal(f"this user cannot read {source}, so no backup was written")
    if source.is_dir():
        _add_member(archive, source, name)
        for child in sorted(source.iterdir()):
            if child.name != without and not any(map(child.match, _OMITTED)):
                _add_tree(archive, child, f"{name}/{child.name}", snapshot)
    elif source.is_file() and source.suffix == ".db":
        _copy_database(source, snapshot)
        _add_member(archive, snapshot, name)
        snapshot.unlink()
    elif source.is_file():
        _add_member(archive, source, name)


def _add_member(archive: tarfile.TarFile, source: Path, name: str) -> None:
    """Add a file or an empty directory."""
    archive.add(source, name, recursive=False, filter=_make_portable)


def _make_portable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """The file will belong to whoever unpacks it, on any system."""
    member.mtime = int(member.mtime)  # Programs that unpack it differ in what they keep of a fraction.
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    member.mode &= 0o700 if user_id() is None else 0o7777  # Linux would refuse keys with the modes from Windows.
    return member


def _add_marker(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    member.mode = 0o600
    member.mtime = unix_ms() // 1000
    archive.addfile(member, io.BytesIO(content))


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
