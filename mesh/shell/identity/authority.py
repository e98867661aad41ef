"""The venue's certificate authority: the root key, kept off the mesh, and the registry of everything that it signed.

::

    DIR/authority/root.key       PKCS #8 PEM, Ed25519, mode 0600
    DIR/authority/root.pem       the venue's root certificate
    DIR/authority/issued/*.pem   device certificates, named by hexadecimal serial number
    DIR/authority/released/*     empty markers, by serial number, for devices whose names may be reused
    DIR/authority/revoked/*.cbor revocations, by serial number and statement number
    DIR/authority/here/*         markers for detecting a restore (mesh.shell.identity.restore_detection)
    DIR/manager/                 the first manager, an ordinary device (mesh.shell.identity.keys)

A request is signed only if:

* both proofs of possession verify (mesh.core.enrolment),
* no active device has that name or a confusingly similar one, and
* neither key appears in any issued certificate: a key belongs to one device and one purpose.

A certificate is durable in the registry before the response is built, so a crash in between leaves the name taken.
A registry restored from an old backup catches up from the mesh (mesh.office.registry_recovery).
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate, SignedQuota, VenueRoot, parse_device_certificate, parse_venue_root
from mesh.core.device_name import plain_name, same_device_name
from mesh.core.enrolment import EnrolmentRequest
from mesh.core.issuance import issue_device, issue_root
from mesh.core.kinds import SELLING, Role
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.messages import sentences
from mesh.shell.identity.keys import create_key_file, load_private_key, read_certificate, write_certificate
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin, record_location
from mesh.shell.system.files import AlreadyExists, CannotRead, make_new_directory, read_file, write_new_file
from mesh.shell.system.lock import try_locking

AUTHORITY_DIRECTORY: Final = "authority"
MANAGER_DIRECTORY: Final = "manager"
ROOT_KEY_FILE: Final = "root.key"
ROOT_FILE: Final = "root.pem"
ISSUED_DIRECTORY: Final = "issued"
RELEASED_DIRECTORY: Final = "released"
REVOKED_DIRECTORY: Final = "revoked"


class NameTaken(LocalError):
    """A certificate was issued for this name, or one easily confused with it; nothing was signed."""


class KeyTaken(LocalError):
    """A certificate was issued for a key of this request; nothing was signed."""


class NoAuthority(LocalError):
    """The directory has no root key."""


class AuthorityBusy(LocalError):
    """Another program is signing with this authority; nothing was signed, and a later attempt may succeed."""


class AuthorityRestored(LocalError):
    """The authority was restored or copied, so its registry may be stale; nothing was signed."""


@dataclass(frozen=True, slots=True)
class Authority:
    """An opened authority. Holds the root's private key: keep it no longer than one command."""

    directory: Path
    root: VenueRoot
    key: Ed25519PrivateKey

    def issued(self) -> list[DeviceCertificate]:
        """Return all issued certificates, ordered by serial number."""
        paths = sorted((self.directory / ISSUED_DIRECTORY).glob("*.pem"))
        return [_read_issued(path, self.root) for path in paths]

    def active_devices(self) -> list[DeviceCertificate]:
        """Return the certificates of devices that are neither retired nor revoked, ordered by serial number."""
        released = self._released_names()
        return [one for one in self.issued() if _serial_name(one) not in released]

    def released(self) -> set[int]:
        """Return the serial numbers of retired and revoked devices."""
        released = self._released_names()
        return {one.serial for one in self.issued() if _serial_name(one) in released}

    def is_released(self, certificate: DeviceCertificate) -> bool:
        return _serial_name(certificate) in self._released_names()

    def _released_names(self) -> set[str]:
        directory = self.directory / RELEASED_DIRECTORY
        return {path.name for path in directory.iterdir()} if directory.exists() else set()

    def release_name(self, certificate: DeviceCertificate) -> bool:
        """Durably allow a device's name to be reused. Return False if it was already released."""
        directory = self.directory / RELEASED_DIRECTORY
        if not directory.exists():
            make_new_directory(directory)
        path = directory / _serial_name(certificate)
        if path.exists():
            return False
        write_new_file(path, b"")
        return True

    def adopt(self, certificate: DeviceCertificate) -> None:
        """Add a certificate that this authority issued but that is missing from the registry."""
        with suppress(AlreadyExists):
            write_certificate(self._issued_path(certificate), certificate.der)

    def revocations(self) -> list[RevocationStatement]:
        """Return the registry's revocations, ordered by device and number."""
        meaning = "a revocation in the authority's registry"
        return [
            parse_revocation(read_file(path, bytes_max=ENTRY_BODY_BYTES_MAX, meaning=meaning), self.root)
            for path in sorted((self.directory / REVOKED_DIRECTORY).glob("*.cbor"))
        ]

    def store_revocation(self, statement: RevocationStatement) -> None:
        """Add a revocation to the registry, or raise `AlreadyExists` if the device has one with that number."""
        directory = self.directory / REVOKED_DIRECTORY
        if not directory.exists():
            make_new_directory(directory)
        write_new_file(directory / f"{statement.serial:040x}-{statement.number:010d}.cbor", statement.body)

    @property
    def is_restored(self) -> bool:
        """True if this directory is a backup or copy that has not caught up with the original yet."""
        return detect_origin(self.directory / ROOT_KEY_FILE) is AuthorityOrigin.COPY

    def require_up_to_date(self) -> None:
        if self.is_restored:
            venue = self.directory.parent
            cause = (
                f"{venue} was restored from a backup or moved. Later enrolments and used join codes are unknown "
                "here, so a name could be issued twice or a used code accepted again. Nothing was changed."
            )
            raise AuthorityRestored(sentences(cause, Advice.AUTHORITY_RESTORED.text(directory=venue)))

    def sign_request(
        self, request: EnrolmentRequest, roles: frozenset[Role], quota: SignedQuota | None = None
    ) -> DeviceCertificate:
        """Issue a certificate and add it to the registry, or raise `LocalError` without signing."""
        if not roles:
            raise LocalError("a device needs at least one role")
        self.require_up_to_date()
        with self._lock():
            issued = self.issued()
            check_not_issued(request, issued, self.active_devices())
            certificate = issue_device(
                self.key,
                self.root,
                name=request.name,
                link_key=request.link_key,
                log_key=request.log_key,
                roles=roles,
                serial=x509.random_serial_number(),
                receipt_series=_next_receipt_series(request.name, issued) if roles & SELLING else 1,
                quota=quota,
            )
            write_certificate(self._issued_path(certificate), certificate.der)
        return certificate

    def _issued_path(self, certificate: DeviceCertificate) -> Path:
        return self.directory / ISSUED_DIRECTORY / f"{_serial_name(certificate)}.pem"

    @contextmanager
    def _lock(self) -> Iterator[None]:
        """Lock the registry, so that two concurrent commands cannot both find a name free."""
        with try_locking(self.directory) as is_ours:
            if not is_ours:
                raise AuthorityBusy(f"another program is using {self.directory}: try again when it has finished")
            yield


def find_device(authority: Authority, query: str) -> list[DeviceCertificate]:
    """Return the devices with this name or full fingerprint (spaces optional), active devices first."""
    active = {certificate.serial for certificate in authority.active_devices()}
    digits = query.replace(" ", "").lower()
    name = plain_name(query)
    found = [c for c in authority.issued() if name == c.name or digits == c.fingerprint.replace(" ", "")]
    return sorted(found, key=lambda certificate: (certificate.serial not in active, certificate.serial))


def _serial_name(certificate: DeviceCertificate) -> str:
    return f"{certificate.serial:040x}"


def _next_receipt_series(name: str, issued: list[DeviceCertificate]) -> int:
    """Return a series that no earlier register with this name has used."""
    earlier = [one.receipt_series for one in issued if one.roles & SELLING and same_device_name(name, one.name)]
    return max(earlier, default=0) + 1


def check_not_issued(
    request: EnrolmentRequest, issued: list[DeviceCertificate], active: list[DeviceCertificate]
) -> None:
    """Reject a request that reuses any issued key or the name of an active device."""
    for certificate in issued:
        if {request.link_key, request.log_key} & {certificate.link_key, certificate.log_key}:
            raise KeyTaken(
                f"{certificate.name!r} ({certificate.fingerprint}) is already enrolled with a key in this request. To "
                "enrol the same hardware again, generate new keys in a new directory."
            )
    for certificate in active:
        if same_device_name(request.name, certificate.name):
            cause = f"{certificate.name!r} ({certificate.fingerprint}) is already enrolled under that name."
            raise NameTaken(sentences(cause, Advice.NAME_TAKEN.text()))


def create_authority(
    directory: Path, venue: str, *, is_test: bool = False, quota: SignedQuota | None = None
) -> Authority:
    """Make a new root key and root certificate in `directory`, which must not exist; `is_test` for a test event."""
    make_new_directory(directory)
    make_new_directory(directory / ISSUED_DIRECTORY)
    create_key_file(directory / ROOT_KEY_FILE)
    key = load_private_key(directory / ROOT_KEY_FILE)
    root = parse_venue_root(
        issue_root(key, venue=venue, serial=x509.random_serial_number(), is_test=is_test, quota=quota)
    )
    write_certificate(directory / ROOT_FILE, root.der)
    record_location(directory / ROOT_KEY_FILE)
    return Authority(directory, root, key)


@lru_cache(maxsize=2048)
def _read_issued(path: Path, root: VenueRoot) -> DeviceCertificate:
    """Cached, because the office's pages list all devices, and a file of the registry is never rewritten."""
    return parse_device_certificate(read_certificate(path, "an issued certificate"), root)


def open_authority(directory: Path) -> Authority:
    """Open `DIR/authority`, or raise `NoAuthority`, `CannotRead`, `KeyFileExposed`, or a `PeerError`."""
    if not (directory / ROOT_KEY_FILE).exists():
        raise NoAuthority(f"{directory} has no root key. {Advice.NO_AUTHORITY.text()}")
    root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the root certificate"))
    key = load_private_key(directory / ROOT_KEY_FILE)
    if key.public_key().public_bytes_raw() != root.public_key:
        raise CannotRead(f"the key and the root certificate in {directory} do not match; restore them from a backup")
    return Authority(directory, root, key)
