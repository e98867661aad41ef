"""Join codes: printed one-time credentials that authenticate a device and its authority to each other.

::

    code   = 25 characters of Crockford's base 32: 24 for pin(8) || secret(7), and a check character
    pin    = scrypt(welcome certificate)[:8]                           pins the server's TLS certificate
    secret = 7 random bytes                                            authorises one device name
    digest = SHA-256("tapmesh/join/secret/1" || venue id || secret)    stored by a server in place of the secret

The server's *welcome certificate* contains the venue id, so the pin also authenticates the venue. scrypt makes each
second-preimage attempt cost 32 MB and 0.1 s. The secret is sent only over TLS to the pinned certificate, so an
eavesdropper cannot guess it offline. See docs/spec/join.md.

The check character is a Reed-Solomon symbol over GF(32). It detects any single wrong character and any transposition.
"""

import hashlib
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from mesh.core.issuance import NOT_AFTER, NOT_BEFORE
from mesh.errors import LocalError, PeerError
from mesh.limits import CERTIFICATE_BYTES_MAX

PIN_BYTES: Final = 8
SECRET_BYTES: Final = 7
ALPHABET: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
SECRET_DOMAIN: Final = b"tapmesh/join/secret/1"
_PIN_SALT: Final = b"tapmesh/join/pin/1"
_SCRYPT_COST: Final = 2**15
_SCRYPT_BLOCKS: Final = 8
_SCRYPT_MEMORY_BYTES_MAX: Final = 64 * 1024 * 1024
_CHARS: Final = 25
_GROUP: Final = 5
_MISREAD: Final = str.maketrans({"I": "1", "L": "1", "O": "0"})
_FIELD_POLYNOMIAL: Final = 0b100101
"""x^5 + x^2 + 1, primitive over GF(2)."""
_LIBRARY_ERRORS: Final = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


class BadCode(LocalError):
    """The typed text is not a valid join code."""


class BadWelcomeCertificate(PeerError):
    """The server's certificate is not a welcome certificate."""


@dataclass(frozen=True, slots=True)
class JoinCode:
    """A parsed code. Send `secret` only to a server whose certificate matches `pin`."""

    pin: bytes
    secret: bytes

    def __str__(self) -> str:
        return format_code(self)


def format_code(code: JoinCode) -> str:
    """Format a code for printing.

    >>> format_code(JoinCode(bytes(8), bytes(6) + b"!"))
    '00000-00000-00000-00000-0011H'
    """
    number = int.from_bytes(code.pin + code.secret, "big")
    symbols = [number >> shift & 31 for shift in range(115, -1, -5)]
    text = "".join(ALPHABET[symbol] for symbol in [*symbols, _check_symbol(symbols)])
    return "-".join(text[start : start + _GROUP] for start in range(0, _CHARS, _GROUP))


def parse_code(text: str) -> JoinCode:
    """Parse a typed code, or raise :class:`BadCode`. Ignores case, spaces and dashes; reads I and L as 1, O as 0."""
    normalised = "".join(char for char in text.upper() if not char.isspace() and char not in "-–—_").translate(_MISREAD)
    invalid = sorted(set(normalised) - set(ALPHABET))
    if invalid:
        raise BadCode(f"a join code cannot contain {' or '.join(invalid)}: check the printed code. Nothing was sent")
    if len(normalised) != _CHARS:
        raise BadCode(f"a join code must have {_CHARS} characters, not {len(normalised)}: check the printed code")
    symbols = [ALPHABET.index(char) for char in normalised]
    if _check_symbol(symbols[:-1]) != symbols[-1]:
        raise BadCode("one of the characters is wrong, or two are swapped: type the code again. Nothing was sent")
    number = 0
    for symbol in symbols[:-1]:
        number = number << 5 | symbol
    data = number.to_bytes(PIN_BYTES + SECRET_BYTES, "big")
    return JoinCode(data[:PIN_BYTES], data[PIN_BYTES:])


def welcome_pin(der: bytes) -> bytes:
    """Derive the pin of a welcome certificate. Takes about 0.1 s and 32 MB."""
    derived = hashlib.scrypt(
        der, salt=_PIN_SALT, n=_SCRYPT_COST, r=_SCRYPT_BLOCKS, p=1, maxmem=_SCRYPT_MEMORY_BYTES_MAX, dklen=PIN_BYTES
    )
    return bytes(derived)


def secret_digest(venue_id: bytes, secret: bytes) -> bytes:
    return hashlib.sha256(SECRET_DOMAIN + venue_id + secret).digest()


def issue_welcome(key: Ed25519PrivateKey, venue_id: bytes, *, serial: int) -> bytes:
    """Return the server's self-signed TLS certificate as DER, with the venue id as its common name."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, venue_id.hex())])
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key())
    builder = builder.serial_number(serial).not_valid_before(NOT_BEFORE).not_valid_after(NOT_AFTER)
    return builder.sign(key, None).public_bytes(Encoding.DER)


def welcome_venue(der: bytes) -> bytes:
    """Return a welcome certificate's venue id, or raise `BadWelcomeCertificate`. The caller must check the pin."""
    if len(der) > CERTIFICATE_BYTES_MAX:
        raise BadWelcomeCertificate(f"certificate too large: {len(der)} bytes, limit {CERTIFICATE_BYTES_MAX}")
    try:
        names = x509.load_der_x509_certificate(der).subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        venue_id = bytes.fromhex(str(names[0].value)) if len(names) == 1 else b""
    except _LIBRARY_ERRORS as error:
        raise BadWelcomeCertificate("the server's certificate is not that of a join server") from error
    if len(venue_id) != hashlib.sha256().digest_size:
        raise BadWelcomeCertificate("the certificate names no authority")
    return venue_id


def _check_symbol(symbols: list[int]) -> int:
    """The sum of symbol i times x^(i+1): all factors differ, and none is 0 or 1."""
    total, factor = 0, 1
    for symbol in symbols:
        factor = _gf32_multiply(factor, 2)
        total ^= _gf32_multiply(symbol, factor)
    return total


def _gf32_multiply(left: int, right: int) -> int:
    product = 0
    while right:
        if right & 1:
            product ^= left
        left <<= 1
        if left & 32:
            left ^= _FIELD_POLYNOMIAL
        right >>= 1
    return product
