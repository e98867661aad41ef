"""Writes a test venue to disk in the layout that `tapmesh venue` expects."""

from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from mesh.core.kinds import Role
from tests.support.factory import EnrolledDevice, Venue


def write_office(venue: Venue, directory: Path, *devices: EnrolledDevice) -> EnrolledDevice:
    """Write an authority whose registry contains `devices`, and a manager device. Return the manager."""
    manager = venue.device("office", Role.MANAGER)
    manager.write_directory(directory / "manager")
    authority = directory / "authority"
    (authority / "issued").mkdir(parents=True)
    key = authority / "root.key"
    key.touch(mode=0o600)
    key.write_bytes(
        venue._key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
    )
    _write_pem(authority / "root.pem", venue.root.der)
    add_to_registry(directory, manager, *devices)
    return manager


def add_to_registry(directory: Path, *devices: EnrolledDevice) -> None:
    for device in devices:
        certificate = device.certificate
        _write_pem(directory / "authority" / "issued" / f"{certificate.serial:040x}.pem", certificate.der)


def _write_pem(path: Path, der: bytes) -> None:
    path.write_bytes(x509.load_der_x509_certificate(der).public_bytes(serialization.Encoding.PEM))
