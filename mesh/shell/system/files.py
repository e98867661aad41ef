"""Atomic creation and bounded reading of files.

* A file gets its name only after its contents are durable (fsync of the file, then of its directory).
* Creating a file never overwrites another, even in a race between processes (`link` is atomic).
* A private file is created with mode 0600, and is rejected on reading if other users have access.

Windows cannot sync a directory, and has no modes: a file there is as private as its directory's access list.
"""

import errno
import os
import secrets
import stat
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from mesh.core.encoding import decode_text
from mesh.errors import LocalError, StorageError
from mesh.shell.system.process import belongs_to_another_user, user_id

if sys.platform == "darwin":
    import fcntl

_UNSUPPORTED: Final = frozenset({errno.EOPNOTSUPP, errno.ENOTSUP, errno.ENOSYS, errno.ENOTTY, errno.EINVAL})
_NO_HARD_LINKS: Final = _UNSUPPORTED | {errno.EPERM}
_REPLACE_PAUSES_S: Final = (0.01, 0.03, 0.1, 0.3, 1.0) if sys.platform == "win32" else ()

_SECRET_BYTES_MAX: Final = 16 * 1024
"""Large enough for a JSON Web Token with many claims."""


class AlreadyExists(LocalError):
    """The file or directory exists; nothing was written over it."""


class CannotRead(LocalError):
    """A file that the command needs cannot be read."""


class KeyFileExposed(LocalError):
    """A private file is accessible to, or owned by, another user, so it may be compromised."""


def write_new_file(path: Path, data: bytes, *, private: bool = False) -> None:
    """Create `path` with `data`, durably and atomically, or raise :class:`AlreadyExists` or :class:`StorageError`."""
    with create_file(path, private=private) as file:
        file.write(data)


@contextmanager
def create_file(path: Path, *, private: bool = False) -> Iterator[BinaryIO]:
    """Like :func:`write_new_file`, for data that the block streams. If the block raises, no file is left."""
    partial = path.with_name(f".{path.name}.{secrets.token_hex(8)}.partial")
    with explain_write_errors(path):
        descriptor = open_descriptor(partial, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600 if private else 0o644)
        try:
            with os.fdopen(descriptor, "w+b") as file:
                yield file
                file.flush()
                sync_file(file.fileno())
            _link_into_place(partial, path)
        finally:
            partial.unlink(missing_ok=True)
        sync_directory(path.parent)


def find_partial_files(directory: Path) -> list[Path]:
    """Return the files that :func:`create_file` is writing, or was writing when its process was killed."""
    return list(directory.glob(f".*.{'[0-9a-f]' * 16}.partial"))


@contextmanager
def explain_write_errors(path: Path) -> Iterator[None]:
    """Turn an `OSError` from writing `path` into a `LocalError` or `StorageError`."""
    try:
        yield
    except FileExistsError as error:
        raise AlreadyExists(f"{path} already exists and was not modified; move it away if it is not needed") from error
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        raise LocalError(f"{path} cannot be written: {error.strerror}; nothing was changed") from error
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise StorageError(f"{path} was not written: the disk is full. Free some space, and try again") from error
        raise StorageError(f"{path} could not be written durably: {error.strerror}; check the disk") from error


def _link_into_place(partial: Path, path: Path) -> None:
    """Give a finished file its name, or raise FileExistsError."""
    try:
        path.hardlink_to(partial)
    except OSError as error:
        if error.errno not in _NO_HARD_LINKS:
            raise
        # FAT, common on USB sticks, has no hard links. Reserve the name, then replace the placeholder.
        path.touch(0o600, exist_ok=False)
        replace_path(partial, path)


def replace_file(
    path: Path, data: bytes, *, partial: Path | None = None, mode: int = 0o666, backdate_s: float = 0
) -> None:
    """Write `path` durably and atomically, or raise `OSError`. Only one writer may use the temporary file `partial`."""
    partial = partial or path.with_name(f".{path.name}.partial")
    partial.unlink(missing_ok=True)  # An interrupted write may have left it.
    try:
        with open(partial, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            file.write(data)
            file.flush()
            if backdate_s:
                with suppress(OSError):
                    target = file.fileno() if os.utime in os.supports_fd else partial
                    os.utime(target, (os.fstat(file.fileno()).st_mtime - backdate_s,) * 2)
            sync_file(file.fileno())
        replace_path(partial, path)
    finally:
        with suppress(OSError):
            partial.unlink()
    sync_directory(path.parent)


def replace_advisory_file(path: Path, data: bytes) -> None:
    """Replace a file whose loss is harmless: atomically, without a sync, and ignoring a full or failing disk.

    Writes of one path must not overlap, because they share a temporary file.
    """
    partial = path.with_name(f".{path.name}.partial")
    with suppress(OSError):
        partial.write_bytes(data)
        replace_path(partial, path)


def replace_path(source: Path, target: Path) -> None:
    """Rename a file over another. Windows refuses while a reader or a virus scanner has either open, so retry there."""
    for pause_s in _REPLACE_PAUSES_S:
        with suppress(PermissionError):
            source.replace(target)
            return
        time.sleep(pause_s)
    source.replace(target)


def make_new_directory(path: Path) -> None:
    """Create `path` with mode 0700, or raise :class:`AlreadyExists`."""
    try:
        path.mkdir(mode=0o700)
        sync_directory(path.parent)
    except FileExistsError as error:
        raise AlreadyExists(f"{path} already exists and was not modified; choose another directory") from error
    except OSError as error:
        raise LocalError(f"{path} cannot be created: {error.strerror}; nothing was changed") from error


def require_absent(path: Path) -> None:
    if path.exists() or path.is_symlink():
        raise AlreadyExists(f"{path} already exists; choose another name. Nothing was changed")


def require_creatable(path: Path) -> None:
    """Raise `LocalError` if `path` exists, or its directory is missing or not writable."""
    require_absent(path)
    if not path.parent.is_dir():
        cause = errno.ENOTDIR if path.parent.exists() else errno.ENOENT
    elif not os.access(path.parent, os.W_OK | os.X_OK):
        cause = errno.EROFS if _is_read_only(path.parent) else errno.EACCES
    else:
        return
    raise LocalError(f"cannot create {path}: {os.strerror(cause)}. Nothing was changed")


def _is_read_only(file: Path | int) -> bool:
    return sys.platform != "win32" and bool(os.statvfs(file).f_flag & os.ST_RDONLY)


def rename_into_place(partial: Path, directory: Path) -> None:
    """Durably move a completed directory to its final name, which must not exist."""
    require_absent(directory)
    try:
        partial.rename(directory)
        sync_directory(directory.parent)
    except OSError as error:
        raise LocalError(f"{directory} cannot be created: {error.strerror}; nothing was changed") from error


def open_descriptor(path: Path, flags: int, mode: int = 0o600) -> int:
    """Like `os.open`, but Windows does not translate line feeds."""
    return os.open(path, flags | getattr(os, "O_BINARY", 0), mode)


def sync_file(descriptor: int) -> None:
    """Make a file's contents survive a power cut. Windows requires that it is open for writing."""
    if sys.platform == "darwin":  # Its fsync leaves the data in the drive's cache.
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(descriptor)


def sync_directory(path: Path) -> None:
    """Make the names in a directory durable."""
    if sys.platform == "win32":
        return
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def read_file(path: Path, *, bytes_max: int, meaning: str, private: bool = False) -> bytes:
    """Read a small regular file. Raises :class:`CannotRead`, describing the file as `meaning`."""
    with open_file(path, meaning=meaning, private=private) as file:
        data = file.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise CannotRead(f"{path} exceeds {bytes_max} bytes, the size limit for {meaning}")
    return data


def read_text_file(path: Path, *, bytes_max: int, meaning: str) -> str:
    """Like :func:`read_file`, but decode the file as :func:`mesh.core.encoding.decode_text` does."""
    return _decode(read_file(path, bytes_max=bytes_max, meaning=meaning), path, meaning)


def read_private_file(path: Path, *, bytes_max: int, meaning: str) -> bytes:
    """Like :func:`read_file`, but reject a symlink, another owner, or any permission for group and others."""
    return read_file(path, bytes_max=bytes_max, meaning=meaning, private=True)


def read_secret_lines(path: Path, *, meaning: str) -> list[str]:
    """Return the non-empty lines of a secret, which a platform such as Kubernetes or systemd may have mounted.

    Links are followed, and the file's group may read it. Others may read it only if it was provided from outside, as
    a link, on a read-only mount or by another owner, because the platform's default mode is often 0644.
    """
    with open_file(path, meaning=meaning) as file:
        status, data = os.fstat(file.fileno()), file.read(_SECRET_BYTES_MAX + 1)
        has_own_mode = user_id() is not None and not _is_read_only(file.fileno())
    is_provided = belongs_to_another_user(status) or path.is_symlink()
    if has_own_mode and status.st_mode & (stat.S_IWOTH if is_provided else stat.S_IWOTH | stat.S_IROTH):
        mode = stat.S_IMODE(status.st_mode)
        raise KeyFileExposed(f"{path} ({meaning}) has mode {mode:04o}, which is open to all users: chmod 600 {path}")
    if len(data) > _SECRET_BYTES_MAX:
        raise CannotRead(f"{path} exceeds {_SECRET_BYTES_MAX} bytes, the size limit for {meaning}")
    return [line.strip() for line in _decode(data, path, meaning).splitlines() if line.strip()]


def _decode(data: bytes, path: Path, meaning: str) -> str:
    try:
        return decode_text(data)
    except UnicodeDecodeError:
        raise CannotRead(f"cannot read {meaning}: {path} is not UTF-8 text") from None


@contextmanager
def open_file(path: Path, *, meaning: str, private: bool = False) -> Iterator[BinaryIO]:
    """Open a regular file of any size for reading, or raise :class:`CannotRead`."""
    flags = os.O_RDONLY
    if sys.platform != "win32":
        flags |= os.O_NONBLOCK | (os.O_NOFOLLOW if private else 0)
    try:
        descriptor = open_descriptor(path, flags)
    except OSError as error:
        raise CannotRead(f"{meaning} cannot be read from {path}: {error.strerror}") from error
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise CannotRead(f"cannot read {meaning}: {path} is not a regular file")
        if private:
            if belongs_to_another_user(status):
                raise KeyFileExposed(f"{path} ({meaning}) belongs to another user, who could sign as this device")
            _require_private_modes({path: status}, meaning)
        with os.fdopen(descriptor, "rb", closefd=False) as file:
            yield file
    finally:
        os.close(descriptor)


def require_private_modes(paths: Iterable[Path], meaning: str) -> None:
    """Raise one :class:`KeyFileExposed` for all of this user's files among `paths` that others can access."""
    found = {}
    for path in paths:
        with suppress(OSError):  # Reading the file reports every other problem.
            if stat.S_ISREG((status := path.lstat()).st_mode) and not belongs_to_another_user(status):
                found[path] = status
    _require_private_modes(found, meaning)


def _require_private_modes(files: dict[Path, os.stat_result], meaning: str) -> None:
    exposed = {str(path): stat.S_IMODE(status.st_mode) for path, status in files.items() if status.st_mode & 0o077}
    if exposed and user_id() is not None:
        modes = " and ".join(f"{path} ({meaning}) has mode {mode:04o}" for path, mode in exposed.items())
        raise KeyFileExposed(
            f"{modes}: other users may have read {'them' if len(exposed) > 1 else 'it'} and could sign as this device. "
            f"If nobody else can log in here, run: chmod 600 {' '.join(exposed)}. Otherwise enrol the device again."
        )
