"""The fields and extensions of issued certificates."""

import datetime
import hashlib

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from mesh.core.certificate import (
    BINDING_OID,
    TEST_EVENT_OID,
    BadBinding,
    BadSubject,
    ForeignVenue,
    encode_binding,
    parse_venue_root,
)
from mesh.core.issuance import issue_device, issue_root
from mesh.core.kinds import Role


def key_of(label):
    return Ed25519PrivateKey.from_private_bytes(hashlib.sha256(label.encode()).digest())


AUTHORITY = key_of("authority")
ROOT_DER = issue_root(AUTHORITY, venue="Riverside", serial=77)
ROOT = parse_venue_root(ROOT_DER)
LINK = key_of("link").public_key().public_bytes_raw()
LOG = key_of("log").public_key().public_bytes_raw()
ROLES = frozenset({Role.READER, Role.TILL})
DEVICE = issue_device(AUTHORITY, ROOT, name="Bar A", link_key=LINK, log_key=LOG, roles=ROLES, serial=4711)
NO_USAGE = {
    "content_commitment": False,
    "key_encipherment": False,
    "data_encipherment": False,
    "key_agreement": False,
    "encipher_only": False,
    "decipher_only": False,
}
FOR_EVER = (
    datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC),
    datetime.datetime(9999, 12, 31, 23, 59, 59, tzinfo=datetime.UTC),
)


def extensions_of(der):
    found = x509.load_der_x509_certificate(der).extensions
    return {extension.oid: (extension.critical, extension.value) for extension in found}


def dates_of(certificate):
    return certificate.not_valid_before_utc, certificate.not_valid_after_utc


def common_names(name):
    return [(attribute.oid, attribute.value) for attribute in name]


def test_root_fields():
    root = x509.load_der_x509_certificate(ROOT_DER)
    expected = [(NameOID.COMMON_NAME, "Riverside")]
    assert (common_names(root.subject), common_names(root.issuer)) == (expected, expected)
    assert (root.serial_number, root.version, dates_of(root)) == (77, x509.Version.v3, FOR_EVER)
    key = root.public_key()
    assert isinstance(key, Ed25519PublicKey)
    assert key.public_bytes_raw() == AUTHORITY.public_key().public_bytes_raw()
    key.verify(root.signature, root.tbs_certificate_bytes)


def test_root_extensions():
    usage = x509.KeyUsage(digital_signature=False, key_cert_sign=True, crl_sign=True, **NO_USAGE)
    identifier = x509.SubjectKeyIdentifier.from_public_key(AUTHORITY.public_key())
    assert extensions_of(ROOT_DER) == {
        x509.BasicConstraints.oid: (True, x509.BasicConstraints(True, 0)),
        x509.KeyUsage.oid: (True, usage),
        x509.SubjectKeyIdentifier.oid: (False, identifier),
    }


def test_test_event_adds_a_non_critical_extension():
    der = issue_root(AUTHORITY, venue="Riverside", serial=77, is_test=True)
    marked = {TEST_EVENT_OID: (False, x509.UnrecognizedExtension(TEST_EVENT_OID, b"\x05\x00"))}
    assert extensions_of(der) == extensions_of(ROOT_DER) | marked
    assert (parse_venue_root(der).is_test, ROOT.is_test) == (True, False)


def test_device_fields():
    device = x509.load_der_x509_certificate(DEVICE.der)
    assert common_names(device.subject) == [(NameOID.COMMON_NAME, "Bar A")]
    assert common_names(device.issuer) == [(NameOID.COMMON_NAME, "Riverside")]
    assert (device.serial_number, device.version, dates_of(device)) == (4711, x509.Version.v3, FOR_EVER)
    key = device.public_key()
    assert isinstance(key, Ed25519PublicKey)
    assert key.public_bytes_raw() == LINK
    AUTHORITY.public_key().verify(device.signature, device.tbs_certificate_bytes)


def test_device_signs_data_at_both_ends_of_a_link_and_issues_nothing():
    usage = x509.KeyUsage(digital_signature=True, key_cert_sign=False, crl_sign=False, **NO_USAGE)
    both_ends = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(AUTHORITY.public_key())
    assert extensions_of(DEVICE.der) == {
        x509.BasicConstraints.oid: (True, x509.BasicConstraints(False, None)),
        x509.KeyUsage.oid: (True, usage),
        x509.ExtendedKeyUsage.oid: (False, both_ends),
        x509.AuthorityKeyIdentifier.oid: (False, authority),
        BINDING_OID: (False, x509.UnrecognizedExtension(BINDING_OID, encode_binding(LOG, ROLES))),
    }


def test_issued_certificate_matches_its_parsed_form():
    assert (DEVICE.name, DEVICE.serial, DEVICE.roles) == ("Bar A", 4711, ROLES)
    assert (DEVICE.link_key, DEVICE.log_key) == (LINK, LOG)
    assert issue_device(AUTHORITY, ROOT, name="Bar A", link_key=LINK, log_key=LOG, roles=ROLES, serial=4711) == DEVICE


def test_certificate_that_readers_would_refuse_is_never_issued():
    with pytest.raises(BadBinding):
        issue_device(AUTHORITY, ROOT, name="Bar A", link_key=LINK, log_key=LINK, roles=ROLES, serial=5)
    with pytest.raises(BadSubject):
        issue_device(AUTHORITY, ROOT, name="Bar A ", link_key=LINK, log_key=LOG, roles=ROLES, serial=5)
    with pytest.raises(ForeignVenue):
        issue_device(key_of("thief"), ROOT, name="Bar A", link_key=LINK, log_key=LOG, roles=ROLES, serial=5)
