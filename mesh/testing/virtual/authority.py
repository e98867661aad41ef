"""A venue's authority and what it issues, in memory: real keys and certificates, the same for the same names.

::

    venue = Venue()
    till, bar = venue.device("till", Role.TILL), venue.device("bar A", Role.READER)

For simulators and tests: whoever knows the names knows the private keys.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from nacl.signing import SigningKey

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_venue_root
from mesh.core.entry import Position
from mesh.core.issuance import issue_device, issue_root
from mesh.core.kinds import Role
from mesh.core.revocation import sign_revocation
from mesh.core.signing import Domain, EquivocationGuard, encode_statement


def derive_seed(*parts: object) -> bytes:
    """32 bytes that stand for these names: keys, nonces and ids of a world that is the same in every run."""
    return hashlib.sha256("\x1f".join(map(str, parts)).encode()).digest()


class VenueAuthority:
    """An authority and what it issued. Two venues of different names are strangers to each other."""

    def __init__(self, name: str = "Test venue") -> None:
        self.name = name
        self._key = Ed25519PrivateKey.from_private_bytes(derive_seed(name, "authority"))
        self.root: VenueRoot = parse_venue_root(issue_root(self._key, venue=name, serial=1))
        self._serial = 1

    def device(self, name: str, *roles: Role) -> EnrolledDevice:
        """Enrol a device; each call makes another one, with other keys."""
        self._serial += 1
        link_key = Ed25519PrivateKey.from_private_bytes(derive_seed(self.name, name, self._serial, "link"))
        log_key = SigningKey(derive_seed(self.name, name, self._serial, "log"))
        certificate = issue_device(
            self._key,
            self.root,
            name=name,
            link_key=link_key.public_key().public_bytes_raw(),
            log_key=bytes(log_key.verify_key),
            roles=frozenset(roles),
            serial=self._serial,
        )
        return EnrolledDevice(self, certificate, link_key, log_key)

    def revoke(self, device: EnrolledDevice, cut: Mapping[bytes, Position], *, number: int = 1) -> bytes:
        """The authority's statement about a device: what of these logs counts, each up to a place; of others nothing.

        It is the body of a REVOCATION entry, which anybody may carry.
        """
        return sign_revocation(self._key.sign, serial=device.certificate.serial, number=number, cut=dict(cut))


def make_impostor_authority(name: str) -> tuple[Ed25519PrivateKey, VenueRoot]:
    """Another authority that calls its venue by the same name, with its key."""
    key = Ed25519PrivateKey.from_private_bytes(derive_seed(name, "another authority"))
    return key, parse_venue_root(issue_root(key, venue=name, serial=1))


@dataclass(frozen=True)
class EnrolledDevice:
    """An enrolled device with both its private keys."""

    venue: VenueAuthority
    certificate: DeviceCertificate
    link_key: Ed25519PrivateKey
    log_key: SigningKey

    @property
    def public_key(self) -> bytes:
        """The log key, as the Signer port names it."""
        return self.certificate.log_key

    def sign(self, domain: Domain, message: bytes) -> bytes:
        return self.sign_raw(encode_statement(domain, message))

    def sign_raw(self, message: bytes) -> bytes:
        """The bare key, which remembers nothing: tests sign forks with it."""
        return self.log_key.sign(message).signature

    def write_directory(self, directory: Path) -> Path:
        """Lay the device out on disk as `mesh.shell.identity.keys.load_identity` reads it."""
        directory.mkdir(parents=True)
        log_key = Ed25519PrivateKey.from_private_bytes(bytes(self.log_key))
        for file_name, key in (("link.key", self.link_key), ("log.key", log_key)):
            path = directory / file_name
            path.touch(mode=0o600)
            path.write_bytes(
                key.private_bytes(
                    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
                )
            )
        for file_name, der in (("root.pem", self.venue.root.der), ("device.pem", self.certificate.der)):
            pem = x509.load_der_x509_certificate(der).public_bytes(serialization.Encoding.PEM)
            (directory / file_name).write_bytes(pem)
        return directory


class InMemorySigner:
    """Signs a device's entries by the product's rules. Unlike the product's signer it may be forked with a world."""

    def __init__(self, device: EnrolledDevice) -> None:
        self._key = device.sign_raw
        self._memory = EquivocationGuard()

    def sign_entry(self, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        return self._memory.sign_next(
            self._key, log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body
        )

    def next_seq(self, log_id: bytes) -> int | None:
        return self._memory.next_seq(log_id)
