"""The venue's device certificates, indexed by key id for verifying the signatures of wristband records.

Certificates come from each log's genesis and from managers' DEVICE entries, which readers receive before the event
opens. Each is verified against the venue's root, so its publisher need not be trusted.
"""

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES, is_signed_by, is_writer, key_id, writer_of

RECORD_SIGNING_ROLES = frozenset({Role.READER, Role.TILL})


class DevicesView:
    """A grow-only set of certificates, including those of revoked devices."""

    def __init__(self, root: VenueRoot) -> None:
        self._root = root
        self._by_serial: dict[int, DeviceCertificate] = {}
        self._by_key_id: dict[bytes, list[DeviceCertificate]] = {}

    def add(self, certificate: DeviceCertificate) -> None:
        """Add a certificate that is already verified."""
        if certificate.serial not in self._by_serial:
            self._by_serial[certificate.serial] = certificate
            self._by_key_id.setdefault(key_id(certificate.log_key), []).append(certificate)

    def fold(self, body: bytes) -> None:
        """Add the body of a DEVICE entry. It is ignored unless it is a certificate of this venue."""
        try:
            self.add(parse_device_certificate(body, self._root))
        except PeerError:
            return

    def by_serial(self, serial: int) -> DeviceCertificate | None:
        return self._by_serial.get(serial)

    def all(self) -> list[DeviceCertificate]:
        """Return all known devices, ordered by name."""
        return sorted(self._by_serial.values(), key=lambda certificate: (certificate.name, certificate.serial))

    def sealing(self, reader: bytes) -> list[DeviceCertificate]:
        """Return the readers and tills with this 4-byte key id: the possible signers of a record that names it."""
        return [
            certificate for certificate in self._by_key_id.get(reader, ()) if certificate.roles & RECORD_SIGNING_ROLES
        ]

    def named_in(self, record: bytes) -> tuple[DeviceCertificate, ...]:
        """Return the readers and tills that an encoded record may name as its writer, in either version."""
        return tuple(device for key in self._by_key_id if is_writer(record, key) for device in self.sealing(key))

    def sealer(self, sealed: bytes) -> DeviceCertificate | None:
        """Return the device whose signature on a 106-byte signed record verifies, or None."""
        if len(sealed) != SIGNED_RECORD_BYTES:
            return None
        candidates = self.sealing(writer_of(sealed))
        return next((device for device in candidates if is_signed_by(sealed, device.log_key)), None)

    def sealing_keys(self, reader: bytes) -> list[bytes]:
        """Return the public keys of :meth:`sealing`. A signature identifies a record's writer, who may be revoked."""
        return [certificate.log_key for certificate in self.sealing(reader)]
