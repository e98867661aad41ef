"""A TLS certificate and a venue configuration for webhook tests."""

import ipaddress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from mesh.payments.formats.currency import currency_of
from mesh.payments.views.config.document import VenueConfig

YEAR = timedelta(days=365)


def write_certificate(path: Path, *, host: str = "127.0.0.1", begins: timedelta = -YEAR) -> None:
    """Self-signed, with its key in the same file."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "shop")])
    now = datetime.now(UTC)
    subject = (
        x509.DNSName(host) if host[-1].isalpha() and ":" not in host else x509.IPAddress(ipaddress.ip_address(host))
    )
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now + begins)
        .not_valid_after(now + begins + 2 * YEAR)
        .add_extension(x509.SubjectAlternativeName([subject]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM) + secret)


def venue_config() -> VenueConfig:
    config = VenueConfig.__new__(VenueConfig)
    object.__setattr__(config, "name", "Riverside")
    object.__setattr__(config, "currency", currency_of("EUR"))
    return config
