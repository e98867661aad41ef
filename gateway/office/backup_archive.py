"""Unpacks a backup as a stream, without trusting it.

* Only regular files and directories are created, and none replaces another. Without links, absolute paths and `..`,
  nothing can leave the target directory.
* Private keys stay in memory until the caller writes them, so that a restore that is killed meanwhile leaves none.
* Owners and modes are ignored: everything is private to this user. Modification times are kept, because they say
  whether a backup is overdue (:mod:`gateway.office.backup_status`).
* A member's size is checked against the limit and the free space before any of it is decompressed.
* The stream is read to its end, where gzip has the checksum.
"""

import gzip
import os
import shutil
import tarfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePath
from typing import IO, Final, cast

from mesh.errors import LocalError, StorageError
from mesh.limits import BACKUP_BYTES_MAX, BACKUP_FILES_MAX, BACKUP_UNPACKED_BYTES_MAX
from mesh.office.backup_remains import GZIP_MAGIC
from mesh.progress import show_step
from mesh.shell.system.files import open_descriptor, sync_directory, sync_file

_HEADER_BYTES_MAX: Final = 64 * 1024
"""The headers of one member, which `tarfile` reads into memory, or the padding after the last."""
_NAME_CHARS_MAX: Final = 500
_SHOWN_CHARS_MAX: Final = 60
_KEY_BYTES_MAX: Final = 1024
_MAC_ATTRIBUTES: Final = "._"
"""The tar of macOS stores each file's extended attributes in a member whose name has this prefix."""
_COPY_BYTES: Final = 1024 * 1024


class ForeignFile(LocalError):
    def __init__(self, cause: str) -> None:
        super().__init__(
            f"this is not a backup of an event: {cause}. Nothing was restored. Choose the file from Settings, Backup, "
            "whose name starts with full-backup unless you renamed it"
        )


class DamagedBackup(LocalError):
    def __init__(self, cause: str) -> None:
        super().__init__(
            f"this backup is damaged: {cause}. Nothing was restored. Try another copy, or an earlier backup: the "
            "registers send the later sales again"
        )


class BackupTooLarge(LocalError):
    def __init__(self) -> None:
        super().__init__(
            f"this file is too large for a backup. The limit is {BACKUP_BYTES_MAX / 10**9:g} GB, or "
            f"{BACKUP_UNPACKED_BYTES_MAX / 10**9:g} GB in {BACKUP_FILES_MAX:,} files once unpacked. Nothing was "
            "restored"
        )


class _LimitedReader:
    """The tar stream, of which only as much can be read as was last allowed."""

    def __init__(self, stream: IO[bytes] | gzip.GzipFile) -> None:
        self._stream = stream
        self.allowed_bytes = _HEADER_BYTES_MAX
        self.seek, self.tell = stream.seek, stream.tell

    def read(self, size: int) -> bytes:
        if not 0 <= size <= self.allowed_bytes:
            raise tarfile.ReadError("a header is too long")
        self.allowed_bytes -= size
        return self._stream.read(size)


def unpack_backup(file: IO[bytes], directory: Path) -> dict[Path, bytes]:
    """Durably unpack the plain `file`, from its present position, into `directory`. The caller cleans up on failure.

    Returns the keys, whose files are still empty. Raises `ForeignFile`, `DamagedBackup`, `BackupTooLarge`,
    `StorageError` or `OSError`.
    """
    keys: dict[Path, bytes] = {}
    start, end = file.tell(), file.seek(0, os.SEEK_END)
    file.seek(start)
    is_compressed = file.read(len(GZIP_MAGIC)) == GZIP_MAGIC  # Safari decompresses what it downloads.
    file.seek(start)
    reader = _LimitedReader(gzip.GzipFile(fileobj=file, mode="rb") if is_compressed else file)
    try:
        with show_step("Unpacking the backup") as update, _open_archive(reader) as archive:
            for member in _read_members(archive, reader, directory):
                path = _create_directories(member, directory)
                if member.isdir() or path.name.startswith(_MAC_ATTRIBUTES):
                    continue
                if path.suffix == ".key" and member.size <= _KEY_BYTES_MAX:
                    keys[path] = reader.read(member.size)
                    member.size = 0
                _create_file(member, reader, path, lambda: update(file.tell() - start, end - start))
    except (EOFError, gzip.BadGzipFile, zlib.error, tarfile.TarError, ValueError, RecursionError) as error:
        cause = "its end is missing" if isinstance(error, EOFError) else "its contents were changed"
        raise DamagedBackup(cause) from error
    for parent, _, _ in os.walk(directory):
        sync_directory(Path(parent))
    return keys


def _open_archive(reader: _LimitedReader) -> tarfile.TarFile:
    try:
        archive = tarfile.TarFile(fileobj=cast("IO[bytes]", reader))
    except tarfile.ReadError as error:
        raise ForeignFile("it is not a tar archive") from error
    # Unless it is at the very start of its file, an invalid first header passes for the archive's end.
    if next(iter(archive), None) is None:
        raise ForeignFile("it is not a tar archive")
    return archive


def _read_members(archive: tarfile.TarFile, reader: _LimitedReader, directory: Path) -> Iterator[tarfile.TarInfo]:
    """Yield each member while `reader` is at its contents, and then check the rest of the stream."""
    unpacked_bytes = 0
    for count, member in enumerate(archive, start=1):
        member.pax_headers = {}  # The archive keeps every member.
        unpacked_bytes += max(0, member.size)
        if count > BACKUP_FILES_MAX or unpacked_bytes > BACKUP_UNPACKED_BYTES_MAX:
            raise BackupTooLarge
        require_space(directory, member.size)
        reader.allowed_bytes = member.size
        yield member
        reader.allowed_bytes = _HEADER_BYTES_MAX
    # `tarfile` takes a missing or invalid header for the archive's end.
    reader.allowed_bytes = _HEADER_BYTES_MAX
    padding = reader.read(_HEADER_BYTES_MAX)
    if not padding:
        raise EOFError
    if any(padding) or len(padding) == _HEADER_BYTES_MAX:
        raise tarfile.ReadError("data follows the last member")


def require_space(directory: Path, size_bytes: int) -> None:
    if size_bytes > shutil.disk_usage(directory).free:
        raise StorageError(
            "this computer's disk has too little room for the backup. Nothing was restored. Free about five times "
            "the file's size, and try again"
        )


def _create_directories(member: tarfile.TarInfo, directory: Path) -> Path:
    """Return the member's path."""
    parts = _check_member(member)
    with _refuse_repetition(member):
        for depth in range(1, len(parts) + member.isdir()):
            directory.joinpath(*parts[:depth]).mkdir(mode=0o700, exist_ok=True)
    return directory.joinpath(*parts)


@contextmanager
def _refuse_repetition(member: tarfile.TarInfo) -> Iterator[None]:
    try:
        yield
    except FileExistsError as error:
        raise DamagedBackup(f"it has {member.name!a} twice") from error


def _create_file(member: tarfile.TarInfo, reader: _LimitedReader, path: Path, on_progress: Callable[[], None]) -> None:
    with _refuse_repetition(member):
        descriptor = open_descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    with os.fdopen(descriptor, "wb") as target:
        while remaining_bytes := member.size - target.tell():
            if not target.write(reader.read(min(remaining_bytes, _COPY_BYTES))):
                raise EOFError
            on_progress()
        target.flush()
        sync_file(descriptor)
    with suppress(OverflowError):
        os.utime(path, (member.mtime, member.mtime))


def _check_member(member: tarfile.TarInfo) -> tuple[str, ...]:
    """Return the parts of its path, as this system reads them, or raise `ForeignFile`."""
    path = PurePath(member.name)
    shown = ascii(member.name[:_SHOWN_CHARS_MAX])
    if len(member.name) > _NAME_CHARS_MAX or ".." in path.parts or any(PurePath(part).anchor for part in path.parts):
        raise ForeignFile(f"it contains {shown}")
    if not (member.isdir() or (member.isreg() and not member.issparse() and path.parts)):
        raise ForeignFile(f"{shown} in it is a link or another special file")
    return path.parts
