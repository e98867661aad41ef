"""Validation of root and device certificates."""

import datetime
import hashlib

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core import certificate
from mesh.core.codec import NotCanonical, encode
from mesh.core.issuance import NOT_BEFORE, issue_root
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import CERTIFICATE_BYTES_MAX, CERTIFICATE_ROLES_MAX
from tests.support.tiers import examples


def key_of(label):
    return Ed25519PrivateKey.from_private_bytes(hashlib.sha256(label.encode()).digest())


def public_of(label):
    return key_of(label).public_key().public_bytes_raw()


def common_name(text):
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


CA_KEY = key_of("authority")
CA_ROOT = certificate.parse_venue_root(issue_root(CA_KEY, venue="Riverside", serial=77))
P256 = ec.derive_private_key(9, ec.SECP256R1())
BINDING = certificate.encode_binding(public_of("log"), frozenset({Role.READER}))
PLAIN = x509.BasicConstraints(False, None)
UNKNOWN_OID = x509.ObjectIdentifier("2.25.1234")


def usage(*, sign_certificates=False, sign_lists=False):
    return x509.KeyUsage(True, False, False, False, False, sign_certificates, sign_lists, False, False)


def forged(extensions, *, subject=None, issuer="Riverside", key=None, signer=CA_KEY, serial=5):
    """Build a certificate with these extensions. It has expired, which devices without a clock must ignore."""
    builder = (
        x509.CertificateBuilder()
        .subject_name(common_name("Bar A") if subject is None else subject)
        .issuer_name(common_name(issuer))
        .public_key(key or key_of("link").public_key())
        .serial_number(serial)
        .not_valid_before(NOT_BEFORE)
        .not_valid_after(NOT_BEFORE + datetime.timedelta(days=1))
    )
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    algorithm = None if isinstance(signer, Ed25519PrivateKey) else SHA256()
    return builder.sign(signer, algorithm).public_bytes(Encoding.DER)


def bound(value=BINDING, *, critical=False):
    return x509.UnrecognizedExtension(certificate.BINDING_OID, value), critical


GOOD = [(PLAIN, True), (usage(), True), bound()]
DER = forged(GOOD)


def read(der):
    return certificate.parse_device_certificate(der, CA_ROOT)


def test_device_is_read_field_by_field():
    der = forged(GOOD, serial=4711)
    assert read(der) == certificate.DeviceCertificate(
        der, 4711, "Bar A", frozenset({Role.READER}), public_of("link"), public_of("log")
    )


def test_node_name_and_fingerprint_derivation():
    device = read(forged(GOOD))
    assert device.node == hashlib.sha256(public_of("link")).hexdigest()[:16]
    digits = hashlib.sha256(public_of("link") + public_of("log")).hexdigest()
    assert device.fingerprint == " ".join((digits[:4], digits[4:8], digits[8:12], digits[12:16]))
    assert certificate.keys_fingerprint(bytes(32), bytes([1] * 32)) == "5c85 955f 7092 83ec"
    assert certificate.keys_fingerprint(bytes(32), bytes([1] * 32)) != certificate.keys_fingerprint(
        bytes([1] * 32), bytes(32)
    )


def test_root_is_read_field_by_field():
    der = issue_root(CA_KEY, venue="Riverside", serial=77)
    assert (CA_ROOT.der, CA_ROOT.subject) == (der, common_name("Riverside").public_bytes())
    assert (CA_ROOT.public_key, CA_ROOT.venue_id) == (public_of("authority"), hashlib.sha256(der).digest())
    digits = CA_ROOT.venue_id.hex()
    assert CA_ROOT.fingerprint == " ".join((digits[:4], digits[4:8], digits[8:12], digits[12:16]))


def test_binding_has_the_specified_encoding_with_its_roles_sorted():
    data = certificate.encode_binding(bytes(32), frozenset({Role.TILL, Role.MANAGER, Role.READER}))
    assert data == encode([1, bytes(32), ["manager", "reader", "till"]])
    assert certificate.decode_binding(data) == (bytes(32), frozenset({Role.TILL, Role.MANAGER, Role.READER}))
    assert certificate.decode_binding(certificate.encode_binding(bytes(32), frozenset())) == (bytes(32), frozenset())


def test_size_limit():
    with pytest.raises(certificate.BadCertificate) as looked_at:
        read(b"\x30" * CERTIFICATE_BYTES_MAX)
    assert looked_at.type is certificate.BadCertificate
    with pytest.raises(certificate.CertificateTooLarge):
        read(b"\x30" * (CERTIFICATE_BYTES_MAX + 1))
    with pytest.raises(certificate.CertificateTooLarge):
        certificate.parse_venue_root(b"\x30" * (CERTIFICATE_BYTES_MAX + 1))


def test_serial_number_range():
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
def test_device_must_not_be_a_ca(extensions):
    with pytest.raises(certificate.IsAuthority):
        read(forged(extensions))


def test_unknown_extension_is_refused_only_if_critical():
    unknown = x509.UnrecognizedExtension(UNKNOWN_OID, b"\x05\x00")
    both_ends = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    assert read(forged([*GOOD, (unknown, False)])).name == "Bar A"
    assert read(forged([*GOOD, (both_ends, True)])).name == "Bar A"
    with pytest.raises(certificate.BadCertificate, match="critical"):
        read(forged([*GOOD, (unknown, True)]))
    with pytest.raises(certificate.BadCertificate, match="critical"):
        read(forged([(PLAIN, True), (usage(), True), bound(critical=True)]))


def test_certificate_without_a_binding_is_refused():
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
def test_invalid_subject_is_refused(subject):
    with pytest.raises(certificate.BadSubject):
        read(forged(GOOD, subject=subject))


@pytest.mark.parametrize(
    "shape",
    [
        [1, public_of("link"), []],
        [1, bytes(31), []],
        [1, bytes(33), []],
        [2, bytes(32), []],
        [0, bytes(32), []],
        [True, bytes(32), []],
        [1, bytes(32)],
        [1, bytes(32), [], 0],
        ["1", bytes(32), []],
        [1, "x" * 32, []],
        [1, bytes(32), "reader"],
        [1, bytes(32), [None]],
        [1, bytes(32), ["reader", b"till"]],
        [1, bytes(32), ["Reader"]],
        [1, bytes(32), [""]],
        [1, bytes(32), ["reader "]],
        [1, bytes(32), ["till", "reader"]],
        [1, bytes(32), ["reader", "reader"]],
        7,
    ],
)
def test_binding_that_breaks_a_rule_is_refused(shape):
    with pytest.raises(certificate.BadBinding):
        read(forged([*GOOD[:2], bound(encode(shape))]))


def test_unknown_roles_are_ignored_but_count_towards_the_limit():
    names = [f"r{number:02}" for number in range(CERTIFICATE_ROLES_MAX - 1)]
    limit = [*names, "till"]
    assert certificate.decode_binding(encode([1, bytes(32), limit])) == (bytes(32), frozenset({Role.TILL}))
    with pytest.raises(certificate.BadBinding, match=f"more than {CERTIFICATE_ROLES_MAX}"):
        certificate.decode_binding(encode([1, bytes(32), [*names, "s", "till"]]))


def test_oversized_or_non_canonical_binding_is_refused():
    with pytest.raises(PeerError):
        certificate.decode_binding(bytes(CERTIFICATE_BYTES_MAX + 1))
    with pytest.raises(NotCanonical):
        certificate.decode_binding(BINDING + b"\x00")


@pytest.mark.proves("M7")
def test_venue_with_the_same_name_is_foreign():
    namesake = certificate.parse_venue_root(issue_root(key_of("other"), venue="Riverside", serial=77))
    assert namesake.venue_id != CA_ROOT.venue_id
    with pytest.raises(certificate.ForeignVenue):
        certificate.parse_device_certificate(DER, namesake)


FOREIGN = {
    "wrong signer": forged(GOOD, signer=key_of("thief")),
    "wrong issuer": forged(GOOD, issuer="Lakeside"),
    "wrong algorithm": forged(GOOD, signer=P256),
    "self-signed": forged(GOOD, signer=key_of("link"), issuer="Bar A"),
    "issued by a device": forged(GOOD, signer=key_of("link"), issuer="Bar A", subject=common_name("Bar B")),
    "log key replaced": DER.replace(public_of("log"), public_of("thief")),
    "role replaced": DER.replace(b"reader", b"rooter"),
}


@pytest.mark.proves("M7")
@pytest.mark.parametrize("case", FOREIGN)
def test_certificate_not_issued_by_the_venue_is_refused(case):
    with pytest.raises(certificate.ForeignVenue):
        read(FOREIGN[case])


@pytest.mark.filterwarnings("ignore")
def test_truncated_extended_or_corrupt_certificate_is_refused():
    for at, byte in enumerate(DER):
        for damaged in (DER[:at], DER + b"\x00", DER[:at] + bytes([byte ^ 1 << at % 8]) + DER[at + 1 :]):
            with pytest.raises(PeerError):
                read(damaged)


@settings(max_examples=examples(300))
@given(st.binary(max_size=400) | st.binary(max_size=60).map(lambda tail: DER[:120] + tail))
def test_garbage_raises_peer_error(garbage):
    for parse in (read, certificate.parse_venue_root, certificate.decode_binding):
        with pytest.raises(PeerError):
            parse(garbage)


def test_root_and_device_are_not_interchangeable():
    with pytest.raises(certificate.IsAuthority):
        read(CA_ROOT.der)
    with pytest.raises(certificate.NotRoot):
        certificate.parse_venue_root(DER)


def der_sequence(content):
    return b"\x30\x82" + len(content).to_bytes(2, "big") + content


def changed(der, before, after, *, algorithm=b"\x06\x03\x2b\x65\x70"):
    """Replace bytes in a certificate and sign it again, declaring `algorithm`."""
    signed = x509.load_der_x509_certificate(der).tbs_certificate_bytes
    contents = signed[2 + (signed[1] & 0x7F) * (signed[1] >> 7) :].replace(before, after, 1)
    again = der_sequence(contents)
    return der_sequence(again + b"\x30\x05" + algorithm + b"\x03\x41\x00" + CA_KEY.sign(again))


ED25519_OID = bytes.fromhex("06032b6570")
ED448_OID = bytes.fromhex("06032b6571")


def test_signature_must_say_that_it_is_ed25519_though_it_verifies():
    der = forged(GOOD, subject=common_name("Bar A with a name that makes this certificate long enough"))
    assert read(changed(der, b"", b"")).name.startswith("Bar A with")
    with pytest.raises(certificate.NotEd25519, match="signature"):
        read(changed(der, ED25519_OID, ED448_OID, algorithm=ED448_OID))


@pytest.mark.parametrize("serial", ["020100", "020185", "0215008000000000000000000000000000000000000000"])
@pytest.mark.filterwarnings("ignore::UserWarning")
def test_out_of_range_serial_is_refused(serial):
    der = forged(GOOD, subject=common_name("Bar A with a name that makes this certificate long enough"), serial=5)
    with pytest.raises(certificate.BadSerial):
        read(changed(der, bytes.fromhex("020105"), bytes.fromhex(serial)))


def test_link_key_of_another_kind_is_refused_by_name():
    with pytest.raises(certificate.NotEd25519, match="link key"):
        read(forged(GOOD, key=P256.public_key()))


AS_ROOT = [(x509.BasicConstraints(True, 0), True), (usage(sign_certificates=True), True)]


def forged_root(extensions=AS_ROOT, *, issuer="Bar A", signer=CA_KEY):
    """A certificate of the authority's key whose subject is "Bar A"."""
    key = signer.public_key()
    return forged(extensions, issuer=issuer, key=key, signer=signer)


def test_root_is_self_issued_self_signed_and_an_authority():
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
