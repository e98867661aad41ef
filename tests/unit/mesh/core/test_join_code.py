"""Join code encoding, check character and welcome certificate."""

import datetime
import hashlib
import string

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID
from hypothesis import given
from hypothesis import strategies as st

from mesh.core import join_code
from mesh.core.issuance import NOT_AFTER, NOT_BEFORE
from mesh.limits import CERTIFICATE_BYTES_MAX

POWERS = (2, 4, 8, 16, 5, 10, 20, 13, 26, 17, 7, 14, 28, 29, 31, 27, 19, 3, 6, 12, 24, 21, 15, 30)
"""x, x^2, ... x^24 in GF(32) with x^5 = x^2 + 1, worked out by hand."""
PRINTED = [
    (join_code.JoinCode(bytes(8), bytes(7)), "00000-00000-00000-00000-00000"),
    (join_code.JoinCode(b"\xff" * 8, b"\xff" * 7), "ZZZZZ-ZZZZZ-ZZZZZ-ZZZZZ-ZZZZW"),
    (join_code.JoinCode(bytes(range(8)), bytes(range(8, 15))), "000G4-0R40M-30E20-9185G-R38EV"),
    (join_code.JoinCode(b"\x80" + bytes(7), bytes(7)), "G0000-00000-00000-00000-00005"),
    (join_code.JoinCode(bytes(8), bytes(6) + b"\x01"), "00000-00000-00000-00000-0001Y"),
    (join_code.JoinCode(bytes(8), bytes(6) + b"!"), "00000-00000-00000-00000-0011H"),
]


@pytest.mark.parametrize(("code", "text"), PRINTED)
def test_code_is_printed_and_read_like_this(code, text):
    assert join_code.format_code(code) == str(code) == text
    assert join_code.parse_code(text) == code


@pytest.mark.parametrize("at", range(24))
def test_check_character_weights(at):
    data = (1 << 5 * (23 - at)).to_bytes(15, "big")
    code = join_code.JoinCode(data[:8], data[8:])
    plain = "0" * at + "1" + "0" * (23 - at) + join_code.ALPHABET[POWERS[at]]
    assert join_code.format_code(code).replace("-", "") == plain
    assert join_code.parse_code(plain) == code


def test_check_character_of_two_is_the_sum_of_both():
    symbols = [0] * 24
    symbols[3], symbols[20] = 1, 1
    plain = "".join(join_code.ALPHABET[symbol] for symbol in [*symbols, POWERS[3] ^ POWERS[20]])
    assert join_code.format_code(join_code.parse_code(plain)).replace("-", "") == plain


def test_each_character_of_the_alphabet_stands_for_its_own_five_bits():
    assert join_code.ALPHABET == "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
    for value in range(32):
        code = join_code.JoinCode((value << 3).to_bytes(1, "big") + bytes(7), bytes(7))
        assert join_code.format_code(code)[0] == join_code.ALPHABET[value]
        assert join_code.parse_code(join_code.format_code(code)).pin[0] == value << 3


@pytest.mark.parametrize(
    "typed",
    [
        "000G4-0R40M-30E20-9185G-R38EV",
        "000g4-0r40m-30e20-9185g-r38ev",
        "OooG4oR4oM3oE2o9i85GR38EV",
        "000G4 0R40M 30E20 9L85G R38EV\n",
        "  000G4\t0R40M\u00a030E20--9l85G-R38EV ",
        "000G4–0R40M—30E20_9I85G-R38EV",
    ],
)
def test_code_is_read_however_it_is_typed(typed):
    assert join_code.parse_code(typed) == join_code.JoinCode(bytes(range(8)), bytes(range(8, 15)))


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("", "25 characters, not 0"),
        ("-", "25 characters, not 0"),
        ("0" * 24, "25 characters, not 24"),
        ("0" * 26, "25 characters, not 26"),
        ("0" * 24 + "U", "cannot contain U:"),
        ("0" * 22 + "Üu!", "cannot contain ! or U or Ü:"),
        ("000G4.0R40M", "cannot contain .:"),
        ("0" * 24 + "1", "one of the characters is wrong"),
        ("1" + "0" * 24, "one of the characters is wrong"),
        ("00G04-0R40M-30E20-9185G-R38EV", "two are swapped"),
    ],
)
def test_invalid_code_messages(typed, expected):
    with pytest.raises(join_code.BadCode) as refused:
        join_code.parse_code(typed)
    assert expected in str(refused.value)


@pytest.mark.full
def test_pin_is_the_scrypt_that_the_specification_names():
    expected = hashlib.scrypt(
        b"certificate", salt=b"tapmesh/join/pin/1", n=2**15, r=8, p=1, maxmem=64 * 1024 * 1024, dklen=8
    )
    assert join_code.welcome_pin(b"certificate") == expected
    assert type(join_code.welcome_pin(b"certificate")) is bytes


def test_digest_of_a_secret_is_bound_to_its_venue():
    digest = join_code.secret_digest(b"V" * 32, b"secret!")
    assert digest == hashlib.sha256(b"tapmesh/join/secret/1" + b"V" * 32 + b"secret!").digest()
    assert digest != join_code.secret_digest(b"W" * 32, b"secret!")


OFFICE = Ed25519PrivateKey.from_private_bytes(hashlib.sha256(b"office").digest())
VENUE_ID = bytes(range(32))


def self_signed(*names, key=OFFICE):
    """A self-signed certificate with these common names."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text) for text in names])
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key())
    builder = builder.serial_number(5).not_valid_before(NOT_BEFORE).not_valid_after(NOT_AFTER)
    algorithm = None if isinstance(key, Ed25519PrivateKey) else SHA256()
    return builder.sign(key, algorithm).public_bytes(Encoding.DER)


def test_welcome_certificate_is_self_signed_and_named_for_the_venue():
    der = join_code.issue_welcome(OFFICE, VENUE_ID, serial=4711)
    certificate = x509.load_der_x509_certificate(der)
    expected = [(NameOID.COMMON_NAME, VENUE_ID.hex())]
    for name in (certificate.subject, certificate.issuer):
        assert [(attribute.oid, attribute.value) for attribute in name] == expected
    assert (certificate.serial_number, list(certificate.extensions)) == (4711, [])
    assert certificate.not_valid_before_utc == datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    assert certificate.not_valid_after_utc == datetime.datetime(9999, 12, 31, 23, 59, 59, tzinfo=datetime.UTC)
    key = certificate.public_key()
    assert isinstance(key, Ed25519PublicKey)
    assert key.public_bytes_raw() == OFFICE.public_key().public_bytes_raw()
    key.verify(certificate.signature, certificate.tbs_certificate_bytes)
    assert join_code.welcome_venue(der) == VENUE_ID


@pytest.mark.parametrize(
    "names", [(), (VENUE_ID.hex(), VENUE_ID.hex()), (VENUE_ID.hex()[:-2],), (VENUE_ID.hex()[:62], "x"), ("00",)]
)
def test_certificate_without_a_venue_id_is_refused(names):
    with pytest.raises(join_code.BadWelcomeCertificate, match="names no authority"):
        join_code.welcome_venue(self_signed(*names))


@pytest.mark.parametrize(
    "der",
    [
        b"",
        b"\x30",
        self_signed("xyz"),
        self_signed("Bar A"),
        self_signed(VENUE_ID.hex())[:-1],
        self_signed(VENUE_ID.hex()) + b"\x00",
    ],
)
def test_malformed_welcome_certificate_is_refused(der):
    with pytest.raises(join_code.BadWelcomeCertificate, match="not that of a join server"):
        join_code.welcome_venue(der)


def test_welcome_certificate_size_limit():
    with pytest.raises(join_code.BadWelcomeCertificate, match="not that of a join server"):
        join_code.welcome_venue(b"\x30" * CERTIFICATE_BYTES_MAX)
    with pytest.raises(join_code.BadWelcomeCertificate, match=f"{CERTIFICATE_BYTES_MAX + 1} bytes"):
        join_code.welcome_venue(b"\x30" * (CERTIFICATE_BYTES_MAX + 1))


codes = st.builds(join_code.JoinCode, st.binary(min_size=8, max_size=8), st.binary(min_size=7, max_size=7))


@given(codes)
def test_code_round_trips_despite_sloppy_typing(code):
    text = join_code.format_code(code)
    assert [len(group) for group in text.split("-")] == [5] * 5
    sloppy = text.replace("-", " ").lower().replace("0", "o").replace("1", "l")
    assert (
        join_code.parse_code(text)
        == join_code.parse_code(sloppy)
        == join_code.parse_code(text.replace("-", ""))
        == code
    )


@given(codes, st.integers(0, 24), st.sampled_from(join_code.ALPHABET))
def test_any_wrong_character_is_detected(code, at, wrong):
    plain = join_code.format_code(code).replace("-", "")
    typed = plain[:at] + wrong + plain[at + 1 :]
    if typed == plain:
        assert join_code.parse_code(typed) == code
    else:
        with pytest.raises(join_code.BadCode):
            join_code.parse_code(typed)


@given(codes, st.integers(0, 24), st.integers(0, 24))
def test_any_two_swapped_characters_are_noticed(code, one, other):
    symbols = list(join_code.format_code(code).replace("-", ""))
    symbols[one], symbols[other] = symbols[other], symbols[one]
    typed = "".join(symbols)
    if typed == join_code.format_code(code).replace("-", ""):
        assert join_code.parse_code(typed) == code
    else:
        with pytest.raises(join_code.BadCode):
            join_code.parse_code(typed)


@pytest.mark.full
@given(st.text(alphabet=string.printable, max_size=60))
def test_arbitrary_text_parses_or_raises_bad_code(text):
    try:
        code = join_code.parse_code(text)
    except join_code.BadCode:
        return
    assert join_code.parse_code(join_code.format_code(code)) == code
