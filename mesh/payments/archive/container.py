"""A ZIP file whose comment holds a device's certificate and its signature over every preceding byte.

::

    comment = "tapmesh " label " 1" LF hex(certificate) LF hex(signature)

Signing the file rather than its members leaves no unsigned header that other ZIP tools could read differently, and a
verifier parses nothing but the comment before it has authenticated the file.
"""

import hashlib
import os
import re
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple
from zipfile import ZIP_DEFLATED, ZIP_STORED, BadZipFile, ZipFile

from nacl.exceptions import BadSignatureError
from nacl.signing import VerifyKey

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.signing import Domain, SignStatement, encode_statement
from mesh.errors import PeerError, StorageError
from mesh.limits import CERTIFICATE_BYTES_MAX, LOGS_MAX
from mesh.shell.system.files import create_file, open_file

ARCHIVE_BYTES_MAX: Final = 32 * 2**30
"""The limit for the file, and for the sum of its members once unpacked."""

_VERSION: Final = 1
_SIGNATURE_CHARS: Final = 2 * SIGNATURE_BYTES
_COMMENT: Final = re.compile(rb"tapmesh ([a-z]+) ([0-9]{1,4})\n((?:[0-9a-f]{2})+)\n([0-9a-f]{%d})\Z" % _SIGNATURE_CHARS)
_COMMENT_BYTES_MAX: Final = 2 * CERTIFICATE_BYTES_MAX + _SIGNATURE_CHARS + 32
_MEMBERS_MAX: Final = LOGS_MAX + 16
_READ_BYTES: Final = 2**20
_ENCRYPTED: Final = 0x1
_ZIP_ERRORS: Final = (BadZipFile, zlib.error, EOFError, NotImplementedError, UnicodeDecodeError)


class BadArchive(PeerError):
    """The file is not an intact archive of this venue."""


class ZipType(NamedTuple):
    """A use of the container. Each has its own signature domain, so that one cannot pass for another."""

    label: str
    domain: Domain
    command: str
    """The command that writes such files."""


NIGHT_ARCHIVE: Final = ZipType("archive", Domain.ARCHIVE, "tapmesh night close")


@contextmanager
def create_signed_zip(
    path: Path, certificate: DeviceCertificate, sign: SignStatement, zip_type: ZipType = NIGHT_ARCHIVE
) -> Iterator[ZipFile]:
    """Yield an empty ZIP file. When the block ends, sign it and give it the name `path`, durably and atomically."""
    with create_file(path) as file:
        with ZipFile(file, "w", ZIP_DEFLATED, compresslevel=1) as archive:
            title = f"tapmesh {zip_type.label} {_VERSION}"
            archive.comment = f"{title}\n{certificate.der.hex()}\n{'0' * _SIGNATURE_CHARS}".encode()
            yield archive
        signed_bytes = file.seek(-_SIGNATURE_CHARS, os.SEEK_END)
        signature = sign(zip_type.domain, _digest(file, signed_bytes))
        file.seek(signed_bytes)
        file.write(signature.hex().encode())


@contextmanager
def open_signed_zip(
    path: Path, root: VenueRoot, zip_type: ZipType = NIGHT_ARCHIVE
) -> Iterator[tuple[ZipFile, DeviceCertificate]]:
    """Yield an authenticated ZIP file and its signer, or raise :class:`BadArchive`. The caller must check the role."""
    with open_file(path, meaning=f"the {zip_type.label}") as file:
        try:
            signer = _authenticate(file, root, zip_type)
            with ZipFile(file) as archive:
                _check_members(archive)
                yield archive, signer
        except _ZIP_ERRORS as error:
            raise BadArchive(f"it is a malformed ZIP file ({error})") from error
        except OSError as error:
            raise StorageError(f"{path} cannot be read: {error.strerror}; try another copy") from error


@contextmanager
def open_unauthenticated_zip(path: Path) -> Iterator[ZipFile]:
    """Yield a signed ZIP file without checking its signature, or raise :class:`BadArchive`."""
    with open_file(path, meaning="the archive") as file:
        try:
            _read_comment(file, NIGHT_ARCHIVE)
            with ZipFile(file) as archive:
                _check_members(archive)
                yield archive
        except (*_ZIP_ERRORS, OSError, ValueError) as error:
            raise BadArchive(f"it is damaged ({error})") from error


def _read_comment(file: BinaryIO, zip_type: ZipType) -> tuple[bytes, bytes]:
    """Return the signer's certificate and the signature."""
    size = file.seek(0, os.SEEK_END)
    if size > ARCHIVE_BYTES_MAX:
        raise BadArchive(f"it is larger than {ARCHIVE_BYTES_MAX >> 30} GiB, the limit for an archive")
    file.seek(max(0, size - _COMMENT_BYTES_MAX))
    comment = _COMMENT.search(file.read(_COMMENT_BYTES_MAX))
    if comment is None or comment[1].decode() != zip_type.label:
        raise BadArchive(
            f"it does not end with a signature: it is truncated, damaged or repacked, or '{zip_type.command}' did "
            "not write it"
        )
    if int(comment[2]) != _VERSION:
        raise BadArchive(f"it has format {int(comment[2])}, and this version of tapmesh reads format {_VERSION}")
    return bytes.fromhex(comment[3].decode()), bytes.fromhex(comment[4].decode())


def _authenticate(file: BinaryIO, root: VenueRoot, zip_type: ZipType) -> DeviceCertificate:
    certificate, signature = _read_comment(file, zip_type)
    size = file.seek(0, os.SEEK_END)
    try:
        signer = parse_device_certificate(certificate, root)
    except PeerError as error:
        raise BadArchive(f"it belongs to another venue, or its signer's certificate is damaged ({error})") from error
    try:
        statement = encode_statement(zip_type.domain, _digest(file, size - _SIGNATURE_CHARS))
        VerifyKey(signer.log_key).verify(statement, signature)
    except BadSignatureError as error:
        raise BadArchive(f"it was changed or damaged after {signer.name!r} signed it") from error
    return signer


def _digest(file: BinaryIO, size_bytes: int) -> bytes:
    digest = hashlib.sha256()
    file.seek(0)
    for start in range(0, size_bytes, _READ_BYTES):
        digest.update(file.read(min(_READ_BYTES, size_bytes - start)))
    return digest.digest()


def _check_members(archive: ZipFile) -> None:
    members = archive.infolist()
    if len(members) > _MEMBERS_MAX or sum(member.file_size for member in members) > ARCHIVE_BYTES_MAX:
        raise BadArchive(f"it unpacks to more than {_MEMBERS_MAX} files or {ARCHIVE_BYTES_MAX >> 30} GiB")
    if len({member.filename for member in members}) != len(members):
        raise BadArchive("it contains two files with the same name")
    if any(one.compress_type not in {ZIP_STORED, ZIP_DEFLATED} or one.flag_bits & _ENCRYPTED for one in members):
        raise BadArchive("it contains a file that is encrypted, or uses an unsupported compression method")
