"""An in-memory certificate authority with deterministic keys.

::

    venue = VenueAuthority()
    till, bar = venue.device("till", Role.TILL), venue.device("bar A", Role.READER)

For simulators and tests only: the private keys are derived from the names.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from nacl.signing import SigningKey

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_venue_root
from mesh.core.chain import EntryBatch, KnownHead
from mesh.core.entry import Position
from mesh.core.issuance import issue_device, issue_root
from mesh.core.kinds import Role
from mesh.core.revocation import sign_revocation
from mesh.core.signing import Contents, Domain, EquivocationGuard, encode_statement


def derive_seed(*parts: object) -> bytes:
    """Derive 32 reproducible bytes for a key, nonce or id."""
    return hashlib.sha256("\x1f".join(map(str, parts)).encode()).digest()


class VenueAuthority:
    """A venue's root CA. Different names give unrelated authorities."""

    def __init__(self, name: str = "Test venue") -> None:
        self.name = name
        self._key = Ed25519PrivateKey.from_private_bytes(derive_seed(name, "authority"))
        self.root: VenueRoot = parse_venue_root(issue_root(self._key, venue=name, serial=1))
        self._serial = 1

    def device(self, name: str, *roles: Role) -> EnrolledDevice:
        """Enrol a new device. Each call creates new keys, even for the same name."""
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
        """Return the signed body of a REVOCATION entry.

        `cut` maps log ids to their last trusted entry. The device's other logs become entirely untrusted.
        """
        return sign_revocation(self._key.sign, serial=device.certificate.serial, number=number, cut=dict(cut))


def make_impostor_authority(name: str) -> tuple[Ed25519PrivateKey, VenueRoot]:
    """Return the key and root certificate of an unrelated authority that uses the same venue name."""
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
        """The public log key, under the name that the `Signer` protocol requires."""
        return self.certificate.log_key

    def sign(self, domain: Domain, message: bytes) -> bytes:
        return self.sign_raw(encode_statement(domain, message))

    def sign_raw(self, message: bytes) -> bytes:
        """Sign arbitrary bytes, without domain separation or fork protection."""
        return self.log_key.sign(message).signature

    def write_directory(self, directory: Path) -> Path:
        """Write the key and certificate files that `mesh.shell.identity.keys.load_identity` reads."""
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
    """An entry signer with the production fork protection. Unlike the production signer, it survives `os.fork`."""

    def __init__(self, device: EnrolledDevice) -> None:
        self._key = device.sign_raw
        self._memory = EquivocationGuard()

    def sign_entry(self, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        return self._memory.sign_next(
            self._key, log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body
        )

    def sign_batch(self, head: KnownHead, time_ms: int, contents: Contents) -> EntryBatch:
        return self._memory.sign_batch(self._key, head, time_ms, contents)

    def next_seq(self, log_id: bytes) -> int | None:
        return self._memory.next_seq(log_id)
