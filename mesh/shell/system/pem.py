"""PEM files as editors save them, with a byte order mark or in UTF-16, for libraries that expect ASCII."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final

from mesh.core.encoding import decode_text
from mesh.limits import CERTIFICATE_BYTES_MAX
from mesh.shell.system.files import read_file

if TYPE_CHECKING:
    import ssl

PEM_BYTES_MAX: Final = 2 * CERTIFICATE_BYTES_MAX


def plain_pem(data: bytes) -> bytes:
    """Convert a PEM file to ASCII. Other characters become question marks, which are valid only outside its blocks."""
    return decode_text(data, errors="replace").encode("ascii", "replace")


def load_cert_chain(context: ssl.SSLContext, certificate: Path, key: Path) -> None:
    """Load a certificate and its key into `context`. Raises `CannotRead`, and what `ssl` raises."""
    with _plain_file(certificate, "a certificate") as certificate_path, _plain_file(key, "a private key") as key_path:
        context.load_cert_chain(certificate_path, key_path)


@contextmanager
def _plain_file(path: Path, meaning: str) -> Iterator[Path]:
    """Yield a path with the file's content in ASCII. `ssl` needs a path, and a pipe keeps a key off the disk."""
    data = read_file(path, bytes_max=PEM_BYTES_MAX, meaning=meaning)
    if data.isascii():
        yield path
        return
    if sys.platform == "win32":  # Its pipes have no such path.
        with TemporaryDirectory() as directory:
            (copy := Path(directory, path.name)).write_bytes(plain_pem(data))
            yield copy
        return
    read_end, write_end = os.pipe()
    with os.fdopen(read_end, "rb"):
        with os.fdopen(write_end, "wb") as pipe:
            pipe.write(plain_pem(data))  # `PEM_BYTES_MAX` fits into the pipe's buffer.
        yield Path(f"/dev/fd/{read_end}")
