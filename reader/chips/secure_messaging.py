"""AES secure messaging of NTAG 424 DNA, for both ends of the link. No I/O: callers supply the random numbers.

Follows the data sheet (NXP, NT4H2421Gx, rev. 3.0, 9.1) and, for key diversification, NXP's AN10922.

Mutual authentication exchanges two random numbers under a shared key and derives a :class:`Session` from them. Every
MAC covers the session's transaction identifier and command counter, so a message cannot be replayed or reordered.
"""

import hmac
import zlib
from dataclasses import dataclass, field
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.cmac import CMAC

from mesh.errors import PeerError
from mesh.values import replace

BLOCK_BYTES: Final = 16
MAC_BYTES: Final = 8
TRANSACTION_ID_BYTES: Final = 4
_ZERO_IV: Final = bytes(BLOCK_BYTES)
_COMMAND_LABEL: Final = b"\xa5\x5a"
_RESPONSE_LABEL: Final = b"\x5a\xa5"
_SUCCESS: Final = 0x00


class IntegrityError(PeerError):
    """A message has a wrong MAC, padding or length, or its sender does not know the key."""


def cmac(key: bytes, message: bytes) -> bytes:
    context = CMAC(algorithms.AES(key))
    context.update(message)
    return context.finalize()


def encrypt(key: bytes, blocks: bytes, iv: bytes = _ZERO_IV) -> bytes:
    """Encrypt whole blocks with AES-CBC."""
    return Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor().update(blocks)


def decrypt(key: bytes, blocks: bytes, iv: bytes = _ZERO_IV) -> bytes:
    """Decrypt whole blocks with AES-CBC."""
    return Cipher(algorithms.AES(key), modes.CBC(iv)).decryptor().update(blocks)


def xor(first: bytes, second: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(first, second, strict=True))


def rotate(nonce: bytes) -> bytes:
    """Rotate left by one byte, which is how each end proves that it decrypted the other's random number."""
    return nonce[1:] + nonce[:1]


def diversify(master: bytes, data: bytes) -> bytes:
    """Derive a chip's key from a master key and 16 to 31 bytes that identify the chip (AN10922, 2.2)."""
    if not BLOCK_BYTES <= len(data) < 2 * BLOCK_BYTES:
        # AN10922 pads shorter inputs to two blocks, which standard CMAC does not.
        raise ValueError(f"the diversification input must have 16 to 31 bytes, not {len(data)}")
    return cmac(master, b"\x01" + data)


def key_checksum(key: bytes) -> bytes:
    """Return the CRC-32 of a new key as ChangeKey carries it: without the final inversion, low byte first."""
    return (zlib.crc32(key) ^ 0xFFFF_FFFF).to_bytes(4, "little")


def key_change_data(number: int, old: bytes, new: bytes, version: int) -> bytes:
    """Return the plaintext of ChangeKey. Key 0 needs no proof of its old value, because it opened the session."""
    if number == 0:
        return new + bytes([version])
    return xor(old, new) + bytes([version]) + key_checksum(new)


@dataclass(frozen=True, slots=True)
class Session:
    """An authenticated session at one value of its command counter.

    A command is protected at the current counter, and its response at that of :meth:`advanced`.
    """

    transaction_id: bytes
    encryption_key: bytes = field(repr=False)
    mac_key: bytes = field(repr=False)
    counter: int = 0

    @classmethod
    def derive(cls, key: bytes, reader_nonce: bytes, chip_nonce: bytes, transaction_id: bytes) -> Session:
        mixed = reader_nonce[:2] + xor(reader_nonce[2:8], chip_nonce[:6]) + chip_nonce[6:] + reader_nonce[8:]
        context = b"\x00\x01\x00\x80" + mixed
        return cls(transaction_id, cmac(key, _COMMAND_LABEL + context), cmac(key, _RESPONSE_LABEL + context))

    def advanced(self) -> Session:
        return replace(self, counter=self.counter + 1)

    def sign_command(self, code: int, body: bytes) -> bytes:
        """Return `body` followed by its MAC."""
        message = bytes([code]) + self.counter.to_bytes(2, "little") + self.transaction_id + body
        return body + cmac(self.mac_key, message)[1::2]

    def verify_command(self, code: int, signed: bytes) -> bytes:
        """Return the body without its MAC, or raise :class:`IntegrityError`."""
        body = signed[:-MAC_BYTES]
        if not hmac.compare_digest(self.sign_command(code, body), signed):
            raise IntegrityError("wrong MAC")
        return body

    def sign_response(self, data: bytes) -> bytes:
        return self.sign_command(_SUCCESS, data)

    def verify_response(self, signed: bytes) -> bytes:
        return self.verify_command(_SUCCESS, signed)

    def encrypt_command(self, data: bytes) -> bytes:
        return encrypt(self.encryption_key, _pad(data), self._iv(_COMMAND_LABEL))

    def decrypt_command(self, blocks: bytes) -> bytes:
        """Return the plaintext, or raise :class:`IntegrityError`. Verify the MAC first."""
        padded = decrypt(self.encryption_key, blocks, self._iv(_COMMAND_LABEL)).rstrip(b"\x00")
        if len(blocks) % BLOCK_BYTES or not padded.endswith(b"\x80"):
            raise IntegrityError("wrong padding")
        return padded[:-1]

    def encrypt_response(self, data: bytes) -> bytes:
        return encrypt(self.encryption_key, _pad(data), self._iv(_RESPONSE_LABEL))

    def _iv(self, label: bytes) -> bytes:
        block = label + self.transaction_id + self.counter.to_bytes(2, "little")
        return encrypt(self.encryption_key, block.ljust(BLOCK_BYTES, b"\x00"))


def _pad(data: bytes) -> bytes:
    """Pad by ISO/IEC 9797-1, method 2."""
    return data + b"\x80" + bytes(-(len(data) + 1) % BLOCK_BYTES)


@dataclass(frozen=True, slots=True)
class Handshake:
    """The reader's side of AuthenticateEV2First, from the chip's challenge on."""

    key: bytes = field(repr=False)
    reader_nonce: bytes
    challenge: bytes

    def answer(self) -> bytes:
        """Return the second command's data, or raise :class:`IntegrityError`."""
        if len(self.challenge) != BLOCK_BYTES:
            raise IntegrityError("wrong length of the challenge")
        return encrypt(self.key, self.reader_nonce + rotate(decrypt(self.key, self.challenge)))

    def finish(self, proof: bytes) -> Session:
        """Check that the chip knows the key and return the session, or raise :class:`IntegrityError`."""
        plain = decrypt(self.key, proof)
        echo = plain[TRANSACTION_ID_BYTES : TRANSACTION_ID_BYTES + BLOCK_BYTES]
        if len(proof) != 2 * BLOCK_BYTES or not hmac.compare_digest(echo, rotate(self.reader_nonce)):
            raise IntegrityError("the chip does not know the key")
        chip_nonce = decrypt(self.key, self.challenge)
        return Session.derive(self.key, self.reader_nonce, chip_nonce, plain[:TRANSACTION_ID_BYTES])
