"""Validation of root and device certificates."""

from __future__ import annotations

import datetime
import hashlib
import warnings
from typing import Final

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core import certificate
from mesh.core import certificate as subject
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate, parse_venue_root
from mesh.core.codec import NotCanonical, Value, encode
from mesh.core.issuance import NOT_AFTER, NOT_BEFORE, issue_device, issue_root
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import CERTIFICATE_BYTES_MAX, CERTIFICATE_ROLES_MAX


def _key(number: int) -> ed25519.Ed25519PrivateKey:
    return ed25519.Ed25519PrivateKey.from_private_bytes(number.to_bytes(32, "big"))


def _public(number: int) -> bytes:
    return _key(number).public_key().public_bytes_raw()


AUTHORITY = _key(1)
ROOT = parse_venue_root(issue_root(AUTHORITY, venue="Riverside 2031", serial=77))
STRANGER_ROOT = parse_venue_root(issue_root(_key(2), venue="Riverside 2031", serial=77))


def _device(root: VenueRoot = ROOT, authority: ed25519.Ed25519PrivateKey = AUTHORITY) -> DeviceCertificate:
    roles = frozenset({Role.TILL, Role.READER})
    return issue_device(
        authority, root, name="Bar A", link_key=_public(10), log_key=_public(11), roles=roles, serial=4711
    )


DEVICE = _device()


def _forge(
    *,
    signer: ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey = AUTHORITY,
    issuer: str = "Riverside 2031",
    names: tuple[str, ...] = ("Bar A",),
    key: ed25519.Ed25519PublicKey | ec.EllipticCurvePublicKey | None = None,
    serial: int = 5,
    ca: bool = False,
    sign_certificates: bool = False,
    constraints: bool = True,
    binding: bytes | None = None,
    critical: bool = False,
) -> bytes:
    """Anything a dishonest or broken authority could sign, one deviation at a time."""
    day = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name) for name in names]))
        .issuer_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, issuer)]))
        .public_key(key or _key(10).public_key())
        .serial_number(serial)
        .not_valid_before(day)
        .not_valid_after(day + datetime.timedelta(days=1))
        .add_extension(
            x509.KeyUsage(True, False, False, False, False, sign_certificates, False, False, False), critical=True
        )
    )
    if constraints:
        builder = builder.add_extension(x509.BasicConstraints(ca, None), critical=True)
    if binding != b"":
        value = binding or subject.encode_binding(_public(11), frozenset({Role.READER}))
        builder = builder.add_extension(x509.UnrecognizedExtension(subject.BINDING_OID, value), critical=critical)
    algorithm = None if isinstance(signer, ed25519.Ed25519PrivateKey) else SHA256()
    return builder.sign(signer, algorithm).public_bytes(Encoding.DER)


def test_issued_certificate_says_who_the_device_is_and_what_it_may_do() -> None:
    parsed = parse_device_certificate(DEVICE.der, ROOT)
    assert (parsed.name, parsed.serial, parsed.roles) == ("Bar A", 4711, frozenset({Role.READER, Role.TILL}))
    assert (parsed.link_key, parsed.log_key) == (_public(10), _public(11))


def test_certificate_is_the_same_bytes_for_the_same_request_and_serial() -> None:
    assert _device().der == DEVICE.der


def test_certificate_long_expired_is_accepted_because_boards_have_no_clock() -> None:
    assert parse_device_certificate(_forge(), ROOT).name == "Bar A"


@pytest.mark.proves("M7")
def test_certificate_of_a_venue_with_the_same_name_is_a_stranger() -> None:
    stranger = _device(STRANGER_ROOT, _key(2))
    with pytest.raises(subject.ForeignVenue):
        parse_device_certificate(stranger.der, ROOT)
    assert STRANGER_ROOT.venue_id != ROOT.venue_id


@pytest.mark.proves("M7")
def test_self_signed_certificate_is_refused() -> None:
    with pytest.raises(subject.ForeignVenue):
        parse_device_certificate(_forge(signer=_key(10), issuer="Bar A"), ROOT)


@pytest.mark.proves("M7")
def test_certificate_with_its_log_key_swapped_is_refused() -> None:
    assert DEVICE.der.count(_public(11)) == 1
    with pytest.raises(subject.ForeignVenue):
        parse_device_certificate(DEVICE.der.replace(_public(11), _public(66)), ROOT)


@pytest.mark.proves("M7")
def test_certificate_with_a_role_it_was_not_given_is_refused() -> None:
    with pytest.raises(subject.ForeignVenue):
        parse_device_certificate(DEVICE.der.replace(b"reader", b"rooter"), ROOT)


@pytest.mark.proves("M7")
def test_certificate_issued_by_another_device_of_the_venue_is_refused() -> None:
    with pytest.raises(subject.ForeignVenue):
        parse_device_certificate(_forge(signer=_key(10), issuer="Bar A", names=("Bar B",)), ROOT)


def test_venue_root_is_not_a_device() -> None:
    with pytest.raises(subject.IsAuthority):
        parse_device_certificate(ROOT.der, ROOT)


def test_device_is_not_a_venue_root() -> None:
    with pytest.raises(subject.NotRoot):
        parse_venue_root(DEVICE.der)


def test_root_signed_by_somebody_else_is_refused() -> None:
    with pytest.raises(subject.ForeignVenue):
        parse_venue_root(_forge(signer=_key(3), names=("Riverside 2031",), ca=True))


@pytest.mark.parametrize(
    ("error", "der"),
    [
        (subject.IsAuthority, _forge(ca=True)),
        (subject.IsAuthority, _forge(sign_certificates=True)),
        (subject.IsAuthority, _forge(constraints=False)),
        (subject.ForeignVenue, _forge(issuer="Lakeside 2031")),
        (subject.NotEd25519, _forge(key=ec.derive_private_key(9, ec.SECP256R1()).public_key())),
        (subject.BadSubject, _forge(names=("Bar A", "Bar B"))),
        (subject.BadSubject, _forge(names=())),
        (subject.BadSubject, _forge(names=("Bar\nA",))),
        (subject.BadCertificate, _forge(critical=True)),
        (subject.BadBinding, _forge(binding=b"")),
        (subject.BadBinding, _forge(binding=encode([2, _public(11), []]))),
        (subject.BadBinding, _forge(binding=encode([True, _public(11), []]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(11)[:31], []]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(10), []]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(11), ["till", "reader"]]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(11), ["till", "till"]]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(11), [7]]))),
        (subject.BadBinding, _forge(binding=encode([1, _public(11), [f"r{i:02}" for i in range(17)]]))),
        (PeerError, _forge(binding=encode([1, _public(11), []]) + b"\x00")),
        (PeerError, _forge(binding=b"\x83\x18\x01")),
    ],
)
def test_certificate_the_authority_should_never_sign_is_refused(error: type[PeerError], der: bytes) -> None:
    with pytest.raises(error):
        parse_device_certificate(der, ROOT)


def test_certificate_signed_with_another_algorithm_is_refused() -> None:
    with pytest.raises(PeerError):
        parse_device_certificate(_forge(signer=ec.derive_private_key(9, ec.SECP256R1())), ROOT)


def test_role_of_a_later_version_grants_nothing_and_refuses_nothing() -> None:
    binding = encode([1, _public(11), ["astronaut", "reader"]])
    assert parse_device_certificate(_forge(binding=binding), ROOT).roles == {Role.READER}


def test_certificate_followed_by_one_more_byte_is_refused() -> None:
    with pytest.raises(PeerError):
        parse_device_certificate(DEVICE.der + b"\x00", ROOT)


def test_certificate_cut_off_anywhere_is_refused() -> None:
    for length in range(len(DEVICE.der)):
        with pytest.raises(PeerError):
            parse_device_certificate(DEVICE.der[:length], ROOT)


def test_certificate_with_any_one_byte_changed_is_refused() -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        for at in range(len(DEVICE.der)):
            damaged = bytearray(DEVICE.der)
            damaged[at] ^= 1 << (at % 8)
            with pytest.raises(PeerError):
                parse_device_certificate(bytes(damaged), ROOT)


@settings(max_examples=300)
@given(st.binary(max_size=400) | st.binary(max_size=60).map(lambda tail: DEVICE.der[:120] + tail))
def test_garbage_is_refused_as_the_peers_fault(garbage: bytes) -> None:
    with pytest.raises(PeerError):
        parse_device_certificate(garbage, ROOT)
    with pytest.raises(PeerError):
        parse_venue_root(garbage)


@settings(max_examples=300)
@given(st.binary(max_size=120))
def test_garbage_in_the_binding_is_refused_as_the_peers_fault(garbage: bytes) -> None:
    with pytest.raises(PeerError):
        subject.decode_binding(garbage)


SigningKey = Ed25519PrivateKey | ec.EllipticCurvePrivateKey


def key_of(label: str) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(hashlib.sha256(label.encode()).digest())


def public_of(label: str) -> bytes:
    return key_of(label).public_key().public_bytes_raw()


def common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


CA_KEY: Final = key_of("authority")
CA_ROOT: Final = certificate.parse_venue_root(issue_root(CA_KEY, venue="Riverside", serial=77))
P256: Final = ec.derive_private_key(9, ec.SECP256R1())
BINDING: Final = certificate.encode_binding(public_of("log"), frozenset({Role.READER}))
PLAIN: Final = x509.BasicConstraints(False, None)
UNKNOWN_OID: Final = x509.ObjectIdentifier("2.25.1234")
Extensions = list[tuple[x509.ExtensionType, bool]]


def usage(*, sign_certificates: bool = False, sign_lists: bool = False) -> x509.KeyUsage:
    return x509.KeyUsage(True, False, False, False, False, sign_certificates, sign_lists, False, False)


def forged(
    extensions: Extensions,
    *,
    subject: x509.Name | None = None,
    issuer: str = "Riverside",
    key: Ed25519PublicKey | ec.EllipticCurvePublicKey | None = None,
    signer: SigningKey = CA_KEY,
    serial: int = 5,
) -> bytes:
    """A certificate with exactly these extensions, signed by the authority or by somebody else."""
    builder = (
        x509.CertificateBuilder()
        .subject_name(common_name("Bar A") if subject is None else subject)
        .issuer_name(common_name(issuer))
        .public_key(key or key_of("link").public_key())
        .serial_number(serial)
        .not_valid_before(NOT_BEFORE)
        .not_valid_after(NOT_AFTER)
    )
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    algorithm = None if isinstance(signer, Ed25519PrivateKey) else SHA256()
    return builder.sign(signer, algorithm).public_bytes(Encoding.DER)


def bound(value: bytes = BINDING, *, critical: bool = False) -> tuple[x509.ExtensionType, bool]:
    return x509.UnrecognizedExtension(certificate.BINDING_OID, value), critical


GOOD: Final[Extensions] = [(PLAIN, True), (usage(), True), bound()]


def read(der: bytes) -> certificate.DeviceCertificate:
    return certificate.parse_device_certificate(der, CA_ROOT)


# -- What is read ------------------------------------------------------------------------------------------------------


def test_device_is_read_field_by_field() -> None:
    der = forged(GOOD, serial=4711)
    assert read(der) == certificate.DeviceCertificate(
        der, 4711, "Bar A", frozenset({Role.READER}), public_of("link"), public_of("log")
    )


def test_node_name_and_fingerprint_are_digests_that_anybody_can_work_out() -> None:
    device = read(forged(GOOD))
    assert device.node == hashlib.sha256(public_of("link")).hexdigest()[:16]
    digits = hashlib.sha256(public_of("link") + public_of("log")).hexdigest()
    assert device.fingerprint == " ".join((digits[:4], digits[4:8], digits[8:12], digits[12:16]))
    assert certificate.keys_fingerprint(bytes(32), bytes([1] * 32)) == "5c85 955f 7092 83ec"
    assert certificate.keys_fingerprint(bytes(32), bytes([1] * 32)) != certificate.keys_fingerprint(
        bytes([1] * 32), bytes(32)
    )


def test_root_is_read_field_by_field() -> None:
    der = issue_root(CA_KEY, venue="Riverside", serial=77)
    assert (CA_ROOT.der, CA_ROOT.subject) == (der, common_name("Riverside").public_bytes())
    assert (CA_ROOT.public_key, CA_ROOT.venue_id) == (public_of("authority"), hashlib.sha256(der).digest())
    digits = CA_ROOT.venue_id.hex()
    assert CA_ROOT.fingerprint == " ".join((digits[:4], digits[4:8], digits[8:12], digits[12:16]))


def test_binding_has_the_specified_encoding_with_its_roles_sorted() -> None:
    data = certificate.encode_binding(bytes(32), frozenset({Role.TILL, Role.MANAGER, Role.READER}))
    assert data == encode([1, bytes(32), ["manager", "reader", "till"]])
    assert certificate.decode_binding(data) == (bytes(32), frozenset({Role.TILL, Role.MANAGER, Role.READER}))
    assert certificate.decode_binding(certificate.encode_binding(bytes(32), frozenset())) == (bytes(32), frozenset())


# -- One flaw at a time ------------------------------------------------------------------------------------------------


def test_certificate_of_the_largest_size_is_examined_and_one_byte_more_is_not() -> None:
    with pytest.raises(certificate.BadCertificate) as looked_at:
        read(b"\x30" * CERTIFICATE_BYTES_MAX)
    assert looked_at.type is certificate.BadCertificate
    with pytest.raises(certificate.CertificateTooLarge):
        read(b"\x30" * (CERTIFICATE_BYTES_MAX + 1))
    with pytest.raises(certificate.CertificateTooLarge):
        certificate.parse_venue_root(b"\x30" * (CERTIFICATE_BYTES_MAX + 1))


def test_serial_number_of_159_bits_is_the_largest_that_a_revocation_can_name() -> None:
    assert read(forged(GOOD, serial=2**certificate.SERIAL_BITS_MAX - 1)).serial == 2**159 - 1
    assert read(forged(GOOD, serial=1)).serial == 1


@pytest.mark.parametrize(
    "extensions",
    [
        [(usage(), True), bound()],
        [(PLAIN, True), bound()],
        [(x509.BasicConstraints(True, None), True), (usage(), True), bound()],
        [(PLAIN, True), (usage(sign_certificates=True), True), bound()],
        [(PLAIN, True), (usage(sign_lists=True), True), bound()],
    ],
    ids=["no constraints", "no usage", "an authority", "signs certificates", "signs revocation lists"],
)
def test_certificate_that_could_issue_others_is_no_device(extensions: Extensions) -> None:
    with pytest.raises(certificate.IsAuthority):
        read(forged(extensions))


def test_unknown_extension_is_refused_only_if_critical() -> None:
    unknown = x509.UnrecognizedExtension(UNKNOWN_OID, b"\x05\x00")
    both_ends = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    assert read(forged([*GOOD, (unknown, False)])).name == "Bar A"
    assert read(forged([*GOOD, (both_ends, True)])).name == "Bar A"
    with pytest.raises(certificate.BadCertificate, match="critical"):
        read(forged([*GOOD, (unknown, True)]))
    with pytest.raises(certificate.BadCertificate, match="critical"):
        read(forged([(PLAIN, True), (usage(), True), bound(critical=True)]))


def test_certificate_without_a_binding_is_refused() -> None:
    with pytest.raises(certificate.BadBinding, match="binds no log key"):
        read(forged([(PLAIN, True), (usage(), True)]))


@pytest.mark.parametrize(
    "subject",
    [
        x509.Name([]),
        x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Bar A")]),
        x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name) for name in ("Bar A", "Bar B")]),
        x509.Name(
            [x509.NameAttribute(NameOID.COMMON_NAME, "Bar A"), x509.NameAttribute(NameOID.ORGANIZATION_NAME, "X")]
        ),
        common_name(" Bar A"),
        common_name("Bar\x07"),
    ],
)
def test_subject_that_is_not_one_good_name_is_refused(subject: x509.Name) -> None:
    with pytest.raises(certificate.BadSubject):
        read(forged(GOOD, subject=subject))


@pytest.mark.parametrize(
    ("shape", "error"),
    [
        ([1, bytes(31), []], certificate.BadBinding),
        ([1, bytes(33), []], certificate.BadBinding),
        ([2, bytes(32), []], certificate.BadBinding),
        ([0, bytes(32), []], certificate.BadBinding),
        ([True, bytes(32), []], certificate.BadBinding),
        ([1, bytes(32)], certificate.BadBinding),
        ([1, bytes(32), [], 0], certificate.BadBinding),
        (["1", bytes(32), []], certificate.BadBinding),
        ([1, "x" * 32, []], certificate.BadBinding),
        ([1, bytes(32), "reader"], certificate.BadBinding),
        ([1, bytes(32), [None]], certificate.BadBinding),
        ([1, bytes(32), ["reader", b"till"]], certificate.BadBinding),
        ([1, bytes(32), ["Reader"]], certificate.BadBinding),
        ([1, bytes(32), [""]], certificate.BadBinding),
        ([1, bytes(32), ["reader "]], certificate.BadBinding),
        ([1, bytes(32), ["till", "reader"]], certificate.BadBinding),
        ([1, bytes(32), ["reader", "reader"]], certificate.BadBinding),
        (7, certificate.BadBinding),
    ],
)
def test_binding_that_breaks_a_rule_is_refused(shape: Value, error: type[PeerError]) -> None:
    with pytest.raises(error):
        certificate.decode_binding(encode(shape))


def test_binding_holds_the_maximum_of_roles_and_not_one_more() -> None:
    names: list[Value] = [f"r{number:02}" for number in range(CERTIFICATE_ROLES_MAX - 1)]
    most: list[Value] = [*names, "till"]
    assert certificate.decode_binding(encode([1, bytes(32), most])) == (bytes(32), frozenset({Role.TILL}))
    with pytest.raises(certificate.BadBinding, match=f"more than {CERTIFICATE_ROLES_MAX}"):
        certificate.decode_binding(encode([1, bytes(32), [*names, "s", "till"]]))


def test_binding_that_is_longer_than_a_certificate_or_not_canonical_is_refused() -> None:
    with pytest.raises(PeerError):
        certificate.decode_binding(bytes(CERTIFICATE_BYTES_MAX + 1))
    with pytest.raises(NotCanonical):
        certificate.decode_binding(BINDING + b"\x00")


# -- Whose signature ---------------------------------------------------------------------------------------------------


def test_what_the_venues_authority_did_not_sign_is_of_another_venue() -> None:
    for der in (forged(GOOD, signer=key_of("thief")), forged(GOOD, issuer="Lakeside")):
        with pytest.raises(certificate.ForeignVenue):
            read(der)


def der_sequence(content: bytes) -> bytes:
    return b"\x30\x82" + len(content).to_bytes(2, "big") + content


def changed(der: bytes, before: bytes, after: bytes, *, algorithm: bytes = b"\x06\x03\x2b\x65\x70") -> bytes:
    """The certificate with these bytes of its contents exchanged, signed again; `algorithm` is what it says it is."""
    signed = x509.load_der_x509_certificate(der).tbs_certificate_bytes
    contents = signed[2 + (signed[1] & 0x7F) * (signed[1] >> 7) :].replace(before, after, 1)
    again = der_sequence(contents)
    return der_sequence(again + b"\x30\x05" + algorithm + b"\x03\x41\x00" + CA_KEY.sign(again))


ED25519_OID: Final = bytes.fromhex("06032b6570")
ED448_OID: Final = bytes.fromhex("06032b6571")


def test_signature_must_say_that_it_is_ed25519_though_it_verifies() -> None:
    der = forged(GOOD, subject=common_name("Bar A with a name that makes this certificate long enough"))
    assert read(changed(der, b"", b"")).name.startswith("Bar A with")
    with pytest.raises(certificate.NotEd25519, match="signature"):
        read(changed(der, ED25519_OID, ED448_OID, algorithm=ED448_OID))


@pytest.mark.parametrize("serial", ["020100", "020185", "0215008000000000000000000000000000000000000000"])
@pytest.mark.filterwarnings("ignore::UserWarning")
def test_serial_number_that_no_revocation_could_name_is_refused_though_the_authority_signed_it(serial: str) -> None:
    der = forged(GOOD, subject=common_name("Bar A with a name that makes this certificate long enough"), serial=5)
    with pytest.raises(certificate.BadSerial):
        read(changed(der, bytes.fromhex("020105"), bytes.fromhex(serial)))


def test_link_key_of_another_kind_is_refused_by_name() -> None:
    with pytest.raises(certificate.NotEd25519, match="link key"):
        read(forged(GOOD, key=P256.public_key()))


# -- The root ----------------------------------------------------------------------------------------------------------

AS_ROOT: Final[Extensions] = [(x509.BasicConstraints(True, 0), True), (usage(sign_certificates=True), True)]


def forged_root(extensions: Extensions = AS_ROOT, *, issuer: str = "Bar A", signer: SigningKey = CA_KEY) -> bytes:
    """A certificate of the authority's key whose subject is "Bar A"."""
    key = signer.public_key()
    return forged(extensions, issuer=issuer, key=key, signer=signer)


def test_root_is_self_issued_self_signed_and_an_authority() -> None:
    assert certificate.parse_venue_root(forged_root()).subject == common_name("Bar A").public_bytes()
    with pytest.raises(certificate.NotRoot, match="device's certificate"):
        certificate.parse_venue_root(forged_root(issuer="Riverside"))
    with pytest.raises(certificate.NotRoot, match="device's certificate"):
        certificate.parse_venue_root(forged_root([(PLAIN, True)]))
    with pytest.raises(certificate.NotRoot, match="lacks basic constraints"):
        certificate.parse_venue_root(forged_root([]))
    with pytest.raises(certificate.NotEd25519, match="root"):
        certificate.parse_venue_root(forged_root(signer=P256))
    with pytest.raises(certificate.ForeignVenue):
        certificate.parse_venue_root(forged(AS_ROOT, issuer="Bar A", signer=key_of("thief")))


def test_device_issued_here_passes_its_own_rules() -> None:
    keys = {"link_key": public_of("link"), "log_key": public_of("log")}
    device = issue_device(CA_KEY, CA_ROOT, name="Bar A", roles=frozenset({Role.TILL}), serial=9, **keys)
    assert read(device.der) == device
