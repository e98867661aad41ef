"""A device's directory: its two private keys and, once enrolled, its certificate and its venue's root.

::

    DIR/link.key     PKCS #8 PEM, Ed25519, mode 0600: TLS
    DIR/log.key      PKCS #8 PEM, Ed25519, mode 0600: signs log entries
    DIR/log.pkcs11   instead of log.key: the key's URI in a token (RFC 7512), mode 0600
    DIR/request.cbor the signing request (mesh.core.enrolment)
    DIR/root.pem     the venue's root certificate
    DIR/device.pem   this device's certificate; written last, so its presence means that enrolment is complete

Private keys are generated on the device and never leave it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import nacl.bindings
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Struct

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate, parse_venue_root
from mesh.core.encoding import decode_text
from mesh.core.entry import SIGNATURE_BYTES
from mesh.errors import LocalError, PeerError
from mesh.limits import KEY_FILE_BYTES_MAX, TOKEN_URI_CHARS_MAX
from mesh.ports import Signer
from mesh.shell.identity.pkcs11_uri import TokenUri, parse_token_uri
from mesh.shell.identity.signers import LogSigner
from mesh.shell.system.files import CannotRead, read_file, read_private_file, require_private_modes, write_new_file
from mesh.shell.system.pem import PEM_BYTES_MAX, plain_pem

LINK_KEY_FILE: Final = "link.key"
LOG_KEY_FILE: Final = "log.key"
LOG_TOKEN_FILE: Final = "log.pkcs11"
ROOT_FILE: Final = "root.pem"
CERTIFICATE_FILE: Final = "device.pem"


class NotEnrolled(LocalError):
    """The directory holds no certificate yet."""


class KeysDoNotMatch(LocalError):
    """The device's private keys do not match its certificate."""


class TwoLogKeys(LocalError):
    """The directory has both a log key file and a token URI."""


class TokenLibraryMissing(LocalError):
    """The key is in a token, and the library for tokens is not installed."""


class FileKey:
    """A key from a file. It bypasses `nacl.signing`, whose result objects slow down every signature."""

    __slots__ = ("_key", "_public_key")

    def __init__(self, seed: bytes) -> None:
        self._public_key, self._key = nacl.bindings.crypto_sign_seed_keypair(seed)

    @property
    def public_key(self) -> bytes:
        """The 32-byte Ed25519 public key."""
        return self._public_key

    def sign(self, message: bytes) -> bytes:
        """Return the 64-byte Ed25519 signature of `message`."""
        return nacl.bindings.crypto_sign(message, self._key)[:SIGNATURE_BYTES]

    def __repr__(self) -> str:
        return f"FileKey(public_key={self._public_key.hex()})"


class Identity(Struct, frozen=True):
    """An enrolled device's certificates, and the signer for its log key. See :func:`load_identity`."""

    directory: Path
    root: VenueRoot
    certificate: DeviceCertificate
    signer: Signer


def create_key_file(path: Path) -> LogSigner:
    """Durably create an Ed25519 key file (mode 0600) and return its signer. Raises `LocalError` if it exists."""
    key = Ed25519PrivateKey.generate()
    pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    write_new_file(path, pem, private=True)
    return LogSigner(FileKey(key.private_bytes_raw()))


def load_private_key(path: Path) -> Ed25519PrivateKey:
    """Read a key file, or raise :class:`KeyFileExposed`, :class:`CannotRead`."""
    pem = read_private_file(path, bytes_max=KEY_FILE_BYTES_MAX, meaning="a private key")
    try:
        key = serialization.load_pem_private_key(plain_pem(pem), password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise CannotRead(f"{path} does not contain a private key: restore it, or enrol the device again") from error
    if not isinstance(key, Ed25519PrivateKey):
        raise CannotRead(
            f"the private key in {path} is not an Ed25519 key: restore the file, or enrol the device again"
        )
    return key


def load_signer(path: Path) -> LogSigner:
    """Return a signer for a key file. Raises the same errors as :func:`load_private_key`."""
    return LogSigner(FileKey(load_private_key(path).private_bytes_raw()))


def load_log_signer(directory: Path) -> LogSigner:
    """Return a signer for the device's log key, in a file or a token. Raises `LocalError` if it is unavailable."""
    token_file = directory / LOG_TOKEN_FILE
    if not token_file.exists():
        return load_signer(directory / LOG_KEY_FILE)
    if (directory / LOG_KEY_FILE).exists():
        raise TwoLogKeys(
            f"{directory} has a log key both in a file ({LOG_KEY_FILE}) and in a token ({LOG_TOKEN_FILE}). Nothing was "
            "signed. Move away the key that does not match the device's certificate"
        )
    text = read_private_file(token_file, bytes_max=TOKEN_URI_CHARS_MAX, meaning="the log key's token URI")
    uri = parse_token_uri(decode_text(text, errors="replace").strip())
    with _token_library():
        from mesh.shell.identity.pkcs11 import open_key  # noqa: PLC0415  optional dependency
    return LogSigner(open_key(uri))


def name_token_key(uri: TokenUri, label: str) -> TokenUri:
    """Check that the token is suitable and return the URI for a new log key, without writing anything."""
    with _token_library():
        from mesh.shell.identity.pkcs11 import make_key_uri  # noqa: PLC0415  optional dependency
    return make_key_uri(uri, label)


def create_token_key(directory: Path, uri: TokenUri) -> LogSigner:
    """Save the URI from :func:`name_token_key` in `directory`, generate the key in the token and return its signer."""
    write_new_file(directory / LOG_TOKEN_FILE, f"{uri}\n".encode(), private=True)
    with _token_library():
        from mesh.shell.identity.pkcs11 import make_key  # noqa: PLC0415  optional dependency
    return LogSigner(make_key(uri))


@contextmanager
def _token_library() -> Iterator[None]:
    try:
        yield
    except ModuleNotFoundError as error:
        raise TokenLibraryMissing(
            f"the log key is stored in a token, but PKCS#11 support is not installed ({error.name}); nothing was "
            "signed. Run: pip install 'tapmesh[pkcs11]'"
        ) from error


def write_certificate(path: Path, der: bytes) -> None:
    """Write a certificate as PEM; never overwrites."""
    certificate = x509.load_der_x509_certificate(der)
    write_new_file(path, certificate.public_bytes(serialization.Encoding.PEM))


def read_certificate(path: Path, meaning: str) -> bytes:
    """Return a PEM certificate as unverified DER. Raises :class:`CannotRead`, describing the file as `meaning`."""
    pem = read_file(path, bytes_max=PEM_BYTES_MAX, meaning=meaning)
    try:
        return x509.load_pem_x509_certificate(plain_pem(pem)).public_bytes(serialization.Encoding.DER)
    except (ValueError, x509.InvalidVersion) as error:
        raise CannotRead(f"{path} is not a valid certificate (expected {meaning})") from error


def load_identity(directory: Path) -> Identity:
    """Load an enrolled device's keys and certificates, and check that they match.

    Raises :class:`NotEnrolled`, :class:`KeysDoNotMatch`, :class:`CannotRead`, :class:`KeyFileExposed`, or a
    `PeerError` if a certificate is invalid.
    """
    if not (directory / CERTIFICATE_FILE).exists():
        raise NotEnrolled(
            f"there is no enrolled device in {directory}, so it cannot sign or sync. {Advice.NOT_ENROLLED.text()}"
        )
    root, certificate = read_device_certificates(directory)
    require_private_modes((directory / LOG_KEY_FILE, directory / LINK_KEY_FILE), "a private key")
    signer = load_log_signer(directory)
    link_key = load_private_key(directory / LINK_KEY_FILE).public_key().public_bytes_raw()
    if (link_key, signer.public_key) != (certificate.link_key, certificate.log_key):
        log_key_file = LOG_KEY_FILE if (directory / LOG_KEY_FILE).exists() else LOG_TOKEN_FILE
        file = log_key_file if link_key == certificate.link_key else LINK_KEY_FILE
        raise KeysDoNotMatch(f"the keys in {directory} do not match its certificate: {_describe_damage(file)}")
    return Identity(directory, root, certificate, signer)


def read_device_certificates(directory: Path) -> tuple[VenueRoot, DeviceCertificate]:
    """Return the venue's and the device's certificate, without loading any private key."""
    certificate_file = directory / CERTIFICATE_FILE
    if not certificate_file.exists():
        raise NotEnrolled(f"there is no enrolled device in {directory}. {Advice.NOT_A_DEVICE.text()}")
    try:
        root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the root certificate"))
        return root, parse_device_certificate(read_certificate(certificate_file, "the device's certificate"), root)
    except PeerError as error:
        files = f"{certificate_file} or {ROOT_FILE}"
        raise type(error)(f"{error}: {_describe_damage(files)}") from error


def _describe_damage(file: str) -> str:
    return (
        f"{file} is damaged, or belongs to another device. Restore the device's own files, or enrol it again; its "
        "signed entries stay valid either way."
    )
