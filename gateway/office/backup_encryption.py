"""Encrypts and decrypts a backup as a stream, in the format of age. No file with a name has it in the clear."""

import io
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import IO, Final, cast

import pyrage
from pyrage.x25519 import Identity

from gateway.office.backup_archive import DamagedBackup
from gateway.office.recovery_key import RecoveryKey
from mesh.errors import LocalError
from mesh.progress import show_step

_MAGIC: Final = b"age-encryption.org/"
_HEADER_END: Final = b"\n--- "
_HEADER_BYTES_MAX: Final = 4096
"""Ours has about 250. pyrage's time grows with the square of a header's length."""


class _CheckedWriter:
    """Remembers a failed write. pyrage would report only its text, and nothing at all if it is the last one."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._error: OSError | None = None

    def write(self, data: bytes) -> int:
        try:
            return self._file.write(data)
        except OSError as error:
            self._error = error
            raise

    def check(self) -> None:
        if self._error is not None:
            raise self._error


@contextmanager
def encrypt_into(file: IO[bytes], key: RecoveryKey) -> Iterator[IO[bytes]]:
    """Yield a stream for the plain bytes. After any exception, the caller must discard `file`."""
    # pyrage reads its input and tarfile writes its output, so one of them needs a thread.
    read_end, write_end = os.pipe()
    with ThreadPoolExecutor(1) as pool:
        encryption = pool.submit(_encrypt_pipe, read_end, file, key)
        try:
            with os.fdopen(write_end, "wb") as plain:
                yield plain
        finally:
            encryption.result()  # Its error replaces that of the broken pipe.


def _encrypt_pipe(read_end: int, file: IO[bytes], key: RecoveryKey) -> None:
    writer = _CheckedWriter(file)
    with os.fdopen(read_end, "rb") as plain:
        try:
            pyrage.encrypt_io(plain, cast("io.BufferedIOBase", writer), [Identity.from_str(key.text).to_public()])
        finally:
            writer.check()


def is_encrypted(file: IO[bytes]) -> bool:
    return _peek(file, len(_MAGIC)) == _MAGIC


def is_encrypted_to(file: IO[bytes], key: RecoveryKey) -> bool:
    """Return True if this key opens the file's header."""
    start = io.BytesIO(_peek(file, _HEADER_BYTES_MAX))
    try:
        pyrage.decrypt_io(start, io.BytesIO(), [Identity.from_str(key.text)])
    except pyrage.DecryptError:
        return False
    except OSError:
        pass  # The contents after the header are cut off.
    return True


@show_step("Decrypting the backup")
def decrypt(file: IO[bytes], key: RecoveryKey, plain: IO[bytes]) -> None:
    """Raises `LocalError`, or `OSError` if a disk fails."""
    if _HEADER_END not in _peek(file, _HEADER_BYTES_MAX):
        raise DamagedBackup("its beginning is incomplete or was changed")
    try:
        pyrage.decrypt_io(
            cast("io.BufferedIOBase", file), cast("io.BufferedIOBase", plain), [Identity.from_str(key.text)]
        )
    except (pyrage.DecryptError, OSError) as error:
        if isinstance(error, OSError) and error.errno is not None:
            raise
        if "No matching keys" in str(error):
            raise LocalError(
                "this recovery key belongs to another event than the backup. Nothing was restored. Check the event's "
                "name on the sheet. If that is right, the file is another event's or is damaged: try another backup"
            ) from error
        raise DamagedBackup("its end is missing, or its contents were changed") from error


def _peek(file: IO[bytes], size: int) -> bytes:
    data = file.read(size)
    file.seek(-len(data), os.SEEK_CUR)
    return data
