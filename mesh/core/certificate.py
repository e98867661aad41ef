"""Parsing and validation of the venue's root certificate and of device certificates (docs/spec/certificate.md).

A device certificate is X.509 (RFC 5280) with Ed25519 (RFC 8410), and binds two keys. The *link key* is the subject
public key, used by TLS. The *log key* signs entries, and shares a private extension with the device's roles.

A device certificate must:

* be a single DER certificate within the size limit,
* be signed and issued by this venue's root (verified before any other field is read),
* be version 3, with a positive serial number of at most 159 bits and an Ed25519 subject key,
* not be a CA, by basic constraints or key usage, and have no unknown critical extension,
* have a canonical binding extension, with sorted roles and a log key that differs from the link key,
* have a single common name as its subject, which is a valid device name.

Validity dates are ignored, because devices boot without a clock. Trust ends only by revocation.
"""

import hashlib
import re
from functools import lru_cache
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.utils import CryptographyDeprecationWarning
from cryptography.x509.oid import ExtensionOID, NameOID, SignatureAlgorithmOID
from msgspec import Struct

from mesh.core.codec import Value, decode, encode
from mesh.core.device_name import check_device_name
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import CERTIFICATE_BYTES_MAX, CERTIFICATE_ROLES_MAX

BINDING_OID: Final = x509.ObjectIdentifier("2.25.135659146443093880262595286185255167780")
"""UUID 660f0051-08a3-4808-9ebf-7d2bb72ce724 as an object identifier (ITU-T X.667)."""
TEST_EVENT_OID: Final = x509.ObjectIdentifier("2.25.267814837106746939892072709771405268620")
"""UUID c97b42ed-4e6c-427d-aeb1-d3f82f9f968c. A root with this extension is that of a test event."""
RECEIPT_SERIES_OID: Final = x509.ObjectIdentifier("2.25.284555917333078169190488224192876158742")
"""UUID d61379e8-88ac-4e1f-84d8-226d5cfa9f16. The certificate of a replacement register has this extension."""
RECEIPT_SERIES_BYTES: Final = 4
QUOTA_OID: Final = x509.ObjectIdentifier("2.25.287543856563006084626591536642729603120")
"""UUID d852eeaf-aa1f-4cd0-b727-1f9da28e7030. A root with this extension is that of a chained mesh."""
BINDING_VERSION: Final = 1
_CHAINED_BINDING_VERSION: Final = 2
"""Keeps out earlier releases, which would apply other quotas and could not follow a chained revocation."""
_PARSED_MAX: Final = 512
"""Size of the cache of validated certificates; more than a venue has devices."""
SERIAL_BITS_MAX: Final = 159
"""Twenty octets of DER integer with the sign bit clear (RFC 5280, 4.1.2.2)."""

_ROLE_NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}")
_ROLES: Final = {role.value: role for role in Role}
_CRITICAL_EXTENSIONS: Final = frozenset(
    {ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.KEY_USAGE, ExtensionOID.EXTENDED_KEY_USAGE}
)
_LIBRARY_ERRORS: Final = (
    ValueError,
    TypeError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
    CryptographyDeprecationWarning,
)
"""Errors that `cryptography` raises for malformed input, some lazily on attribute access. The warning is included
for programs that turn warnings into errors.
"""


class BadCertificate(PeerError):
    """The certificate is malformed or does not follow the venue's profile."""


class CertificateTooLarge(BadCertificate):
    """The certificate exceeds the size limit and was not parsed."""


class ForeignVenue(PeerError):
    """The certificate was not issued by this venue's root: another event's device, or a forged certificate."""


class BadSerial(BadCertificate):
    """The serial number is not positive or has more than 159 bits, so a revocation could not name it."""


class NotEd25519(BadCertificate):
    """A key or signature uses an algorithm other than Ed25519."""


class IsAuthority(BadCertificate):
    """A device certificate that could issue certificates itself."""


class BadSubject(BadCertificate):
    """The subject is not exactly one common name that is allowed as a device name."""


class BadBinding(BadCertificate):
    """The extension with the log key and roles is missing or malformed."""


class NotRoot(BadCertificate):
    """The certificate is not a self-signed CA certificate."""


class SignedQuota(NamedTuple):
    """A quota that the authority has set. A `size_bytes` of None stands for the protocol's default."""

    logs: int
    size_bytes: int | None


class VenueRoot(Struct, frozen=True):
    """The trust anchor of one event. `venue_id` is the SHA-256 of its DER. Its private key is never replicated."""

    der: bytes
    subject: bytes
    public_key: bytes
    venue_id: bytes
    is_test: bool = False
    """True for a test event, without real sales. Fixed when the event is created."""
    quota: SignedQuota | None = None
    """The quota of devices that have none of their own."""

    @property
    def is_chained(self) -> bool:
        """True if a genesis lists only its direct predecessors (:mod:`mesh.core.lineage`)."""
        return self.quota is not None

    @property
    def noun(self) -> str:
        """What errors call it. Ledgers store a venue's errors and audits compare them, so those must not change."""
        return "mesh" if self.is_chained else "venue"

    @property
    def binding_version(self) -> int:
        return _CHAINED_BINDING_VERSION if self.is_chained else BINDING_VERSION

    @property
    def fingerprint(self) -> str:
        """The venue id for people to compare: 16 hex digits in groups of four."""
        return _grouped(self.venue_id.hex()[:16])


class DeviceCertificate(Struct, frozen=True):
    """A validated device certificate. `link_key` and `log_key` are raw 32-byte Ed25519 public keys."""

    der: bytes
    serial: int
    name: str
    roles: frozenset[Role]
    link_key: bytes
    log_key: bytes
    receipt_series: int = 1
    """1 for the first register with this name, 2 for its replacement, and so on."""
    quota: SignedQuota | None = None
    """Its own quota or the root's. None unless the mesh is chained."""

    def receipt_id(self, number: int) -> str:
        """Return the identifier of this register's receipt `number`: "412", or "2-412" in a later series."""
        return str(number) if self.receipt_series == 1 else f"{self.receipt_series}-{number}"

    @property
    def node(self) -> str:
        """The device's name on the network: 16 hex digits of SHA-256 over its link key."""
        return hashlib.sha256(self.link_key).hexdigest()[:16]

    @property
    def fingerprint(self) -> str:
        """The :func:`keys_fingerprint` that operators compare during enrolment."""
        return keys_fingerprint(self.link_key, self.log_key)


def keys_fingerprint(link_key: bytes, log_key: bytes) -> str:
    """16 hex digits, in groups of four, of SHA-256 over a device's two public keys."""
    return _grouped(hashlib.sha256(link_key + log_key).hexdigest()[:16])


def parse_venue_root(der: bytes) -> VenueRoot:
    """Parse a self-signed Ed25519 CA certificate, or raise `PeerError`.

    This cannot tell whether it is the intended venue. The operator must compare its fingerprint.
    """
    certificate = _load(der)
    try:
        key = certificate.public_key()
        self_issued = certificate.issuer == certificate.subject
        extensions = certificate.extensions
        is_authority = extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound as error:
        raise NotRoot("the root certificate lacks basic constraints") from error
    except _LIBRARY_ERRORS as error:
        raise NotRoot(f"invalid root certificate: {error}") from error
    if not isinstance(key, Ed25519PublicKey):
        raise NotEd25519("the root key must be an Ed25519 key")
    if not self_issued or not is_authority:
        raise NotRoot("expected a root certificate, got a device's certificate")
    public_key = key.public_bytes_raw()
    _require_signed_by(certificate, public_key, "root")
    is_test = any(extension.oid == TEST_EVENT_OID for extension in extensions)
    subject = certificate.subject.public_bytes()
    return VenueRoot(der, subject, public_key, hashlib.sha256(der).digest(), is_test, _quota(extensions))


@lru_cache(maxsize=_PARSED_MAX)
def parse_device_certificate(der: bytes, root: VenueRoot) -> DeviceCertificate:
    """Validate a device certificate against `root`, or raise the `PeerError` for the first rule it breaks.

    Results are cached, because validation is slow and every link, log and proof of a device repeats its certificate.
    """
    certificate = _load(der)
    _require_signed_by(certificate, root.public_key, root.noun)
    try:
        issued_here = certificate.issuer.public_bytes() == root.subject
        version, serial = certificate.version, certificate.serial_number
        key, subject, extensions = certificate.public_key(), certificate.subject, certificate.extensions
    except _LIBRARY_ERRORS as error:
        raise BadCertificate(
            f"the {root.noun}'s authority signed a certificate that cannot be read: {error}"
        ) from error
    if not issued_here:
        raise ForeignVenue(f"the certificate names another issuer than this {root.noun}'s root")
    if version is not x509.Version.v3:
        raise BadCertificate("a device certificate is X.509 version 3")
    if serial <= 0 or serial.bit_length() > SERIAL_BITS_MAX:
        raise BadSerial(f"a serial number is positive and has at most {SERIAL_BITS_MAX} bits")
    if not isinstance(key, Ed25519PublicKey):
        raise NotEd25519("the device's link key is not an Ed25519 key")
    _require_no_authority(extensions)
    link_key = key.public_bytes_raw()
    log_key, roles = decode_binding(_binding(extensions), root.binding_version)
    if log_key == link_key:
        raise BadBinding("link key and log key are the same key; a device has two")
    name, series = _device_name(subject), _receipt_series(extensions)
    quota = (_quota(extensions) or root.quota) if root.is_chained else None
    return DeviceCertificate(der, serial, name, roles, link_key, log_key, series, quota)


def encode_binding(log_key: bytes, roles: frozenset[Role], version: int = BINDING_VERSION) -> bytes:
    """Encode the binding extension as CBOR `[version, log_key(32), [sorted role names]]`."""
    return encode([version, log_key, sorted(role.value for role in roles)])


def decode_binding(data: bytes, expected_version: int = BINDING_VERSION) -> tuple[bytes, frozenset[Role]]:
    """Return the log key and roles, or raise `PeerError`. Unknown roles are ignored for forward compatibility."""
    match decode(data, bytes_max=CERTIFICATE_BYTES_MAX):
        case [int(version), bytes(log_key), list(names)] if len(log_key) == 32 and version is not True:
            pass
        case _:
            raise BadBinding("the binding of log key and roles is [1, log_key(32), [roles]]")
    if version == BINDING_VERSION < expected_version:
        raise BadBinding("the certificate was issued by an older release than this mesh needs; upgrade and enrol again")
    if version != expected_version:
        raise BadBinding(f"version {version} of the binding of log key and roles is not known here")
    return log_key, _roles(names)


def _roles(names: list[Value]) -> frozenset[Role]:
    if len(names) > CERTIFICATE_ROLES_MAX:
        raise BadBinding(f"more than {CERTIFICATE_ROLES_MAX} roles")
    checked = [name for name in names if isinstance(name, str) and _ROLE_NAME.fullmatch(name)]
    if len(checked) != len(names) or checked != sorted(set(checked)):
        raise BadBinding("roles are lower-case names, sorted, each once")
    return frozenset(_ROLES[name] for name in checked if name in _ROLES)


def _load(der: bytes) -> x509.Certificate:
    if len(der) > CERTIFICATE_BYTES_MAX:
        raise CertificateTooLarge(f"a certificate of {len(der)} bytes; at most {CERTIFICATE_BYTES_MAX} are allowed")
    try:
        certificate = x509.load_der_x509_certificate(der)
        canonical = certificate.public_bytes(Encoding.DER) == der
    except _LIBRARY_ERRORS as error:
        raise BadCertificate(f"not an X.509 certificate: {error}") from error
    if not canonical:
        raise BadCertificate("not the DER encoding of its certificate")
    return certificate


def _require_signed_by(certificate: x509.Certificate, public_key: bytes, noun: str) -> None:
    try:
        algorithm = certificate.signature_algorithm_oid
        Ed25519PublicKey.from_public_bytes(public_key).verify(certificate.signature, certificate.tbs_certificate_bytes)
    except InvalidSignature as error:
        raise ForeignVenue(f"the certificate was not signed by this {noun}'s authority") from error
    except _LIBRARY_ERRORS as error:
        raise BadCertificate(f"the certificate's signature cannot be read: {error}") from error
    if algorithm != SignatureAlgorithmOID.ED25519:
        raise NotEd25519("the certificate's signature does not say Ed25519")


def _require_no_authority(extensions: x509.Extensions) -> None:
    try:
        constraints = extensions.get_extension_for_class(x509.BasicConstraints).value
        usage = extensions.get_extension_for_class(x509.KeyUsage).value
    except x509.ExtensionNotFound as error:
        raise IsAuthority("the certificate does not say that it is no authority") from error
    if constraints.ca or usage.key_cert_sign or usage.crl_sign:
        raise IsAuthority("a device's certificate must not be able to issue certificates")
    if any(extension.critical and extension.oid not in _CRITICAL_EXTENSIONS for extension in extensions):
        raise BadCertificate("the certificate has a critical extension that is not known here")


def _binding(extensions: x509.Extensions) -> bytes:
    try:
        value = extensions.get_extension_for_oid(BINDING_OID).value
    except x509.ExtensionNotFound as error:
        raise BadBinding("the certificate binds no log key: it was not issued for a device of this system") from error
    if not isinstance(value, x509.UnrecognizedExtension):
        raise BadBinding("the binding of log key and roles cannot be read")
    return value.value


def _receipt_series(extensions: x509.Extensions) -> int:
    """Read the series without validating it, because all versions must accept the same certificates."""
    for extension in extensions:
        if extension.oid == RECEIPT_SERIES_OID:
            return max(1, int.from_bytes(extension.value.public_bytes()[:RECEIPT_SERIES_BYTES], "big"))
    return 1


def _quota(extensions: x509.Extensions) -> SignedQuota | None:
    for extension in extensions:
        if extension.oid == QUOTA_OID:
            match decode(extension.value.public_bytes(), bytes_max=CERTIFICATE_BYTES_MAX):
                case [int(logs), int() | None as size_bytes] if logs > 0 and (size_bytes is None or size_bytes > 0):
                    return SignedQuota(logs=logs, size_bytes=size_bytes)
                case _:
                    raise BadCertificate("a quota is [logs, bytes or null], with positive numbers")
    return None


def _device_name(subject: x509.Name) -> str:
    attributes = list(subject)
    if len(attributes) != 1 or attributes[0].oid != NameOID.COMMON_NAME:
        raise BadSubject("a device certificate's subject is exactly one common name")
    name = attributes[0].value
    if not isinstance(name, str):
        raise BadSubject("a device's name is text")
    problem = check_device_name(name)
    if problem is not None:
        raise BadSubject(problem)
    return name


def _grouped(digits: str) -> str:
    return " ".join(digits[start : start + 4] for start in range(0, len(digits), 4))
