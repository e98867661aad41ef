"""Certificates for pages on the venue's network. They are usually self-signed, as its machines have no public name."""

import ipaddress
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from mesh.errors import LocalError
from mesh.shell.system.files import read_private_file, write_new_file
from mesh.shell.system.pem import PEM_BYTES_MAX, load_cert_chain, plain_pem

CERTIFICATE_DAYS: Final = 397
"""Some browsers reject certificates with a longer validity."""


def self_signed_context(path: Path, host: str, name: str) -> ssl.SSLContext:
    """Return a server context for `host`, whose certificate and key are kept in `path`. `name` is the common name."""
    return server_context(_ensure_certificate(path, host, name), path)


def server_context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Return a server context for a certificate chain and its key, or raise `LocalError`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        load_cert_chain(context, certificate, key)
    except OSError as error:
        raise LocalError(f"{certificate} is not a PEM certificate, or {key} lacks its unencrypted key") from error
    return context


def check_certificate(path: Path) -> None:
    """Raise what :func:`self_signed_context` would raise for an existing file."""
    if path.exists():
        _read_certificate(path)


def _read_certificate(path: Path) -> x509.Certificate:
    saved = read_private_file(path, bytes_max=PEM_BYTES_MAX, meaning="a TLS certificate")
    try:
        certificate = x509.load_pem_x509_certificate(plain_pem(saved))
        certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        load_cert_chain(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), path, path)
    except (ValueError, x509.ExtensionNotFound, ssl.SSLError) as error:
        raise LocalError(
            f"{path} is not a valid TLS certificate with its key. Delete the file, and the next start creates a new one"
        ) from error
    return certificate


def _ensure_certificate(path: Path, host: str, name: str) -> Path:
    """Create the certificate and key unless a suitable pair exists: reuse avoids a new browser warning."""
    now = datetime.now(UTC)
    try:
        alternative: x509.GeneralName = x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        alternative = x509.DNSName(host)
    if path.exists():
        existing = _read_certificate(path)
        names = existing.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        if alternative in names and existing.not_valid_after_utc > now + timedelta(days=7):
            return path
        path.unlink()
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])])
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=CERTIFICATE_DAYS - 1))
        .add_extension(x509.SubjectAlternativeName([alternative]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + certificate.public_bytes(Encoding.PEM)
    write_new_file(path, pem, private=True)
    return path
