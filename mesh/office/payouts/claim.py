"""Claims: a guest's request to be paid a wristband's balance, or to donate it (docs/spec/claims.md).

The guest page seals each claim to the office's public key, and cannot open it afterwards. Claims contain personal data,
so they never enter a log entry; a bank payout names only the claim's random id.
"""

import hmac
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from nacl.exceptions import CryptoError
from nacl.public import SealedBox
from nacl.secret import SecretBox
from nacl.signing import SigningKey

from mesh.core.bundle_key import seal_for
from mesh.core.codec import Value, decode_array, decode_validated, encode
from mesh.errors import PeerError
from mesh.limits import SEALED_CLAIM_BYTES_MAX, TIME_MS_MAX
from mesh.office.payouts.payee import BadPayee, Payee, parse_email, parse_payee
from mesh.payments.formats.online_check import CARD_BYTES

CLAIM_ID_BYTES: Final = 16
SEED_BYTES: Final = 32
KEY_DOMAIN: Final = b"tapmesh/claim-key/1"
_COPY_KEY_DOMAIN: Final = b"tapmesh/claim-copy-key/1"


class BadClaim(PeerError):
    """A sealed claim is for another event, damaged or malformed."""


@dataclass(frozen=True, slots=True)
class Claim:
    id: bytes
    """16 random bytes."""
    wristband: bytes
    time_ms: int
    payee: Payee | None
    """None for a donation."""
    corrects: bytes | None = None
    """The id of the original claim, if the same browser sent this one to replace it or an earlier correction of it."""
    contested: bool = False
    """True if the page had to drop another claim for this wristband, which may have named another account."""
    email: str = field(default="", repr=False)
    """Optional. The organiser writes to it if the claim cannot be paid."""

    @property
    def original(self) -> bytes:
        """The id that a claim shares with all its corrections."""
        return self.corrects or self.id


class ClaimKey:
    """The office's key pair for claims. It is derived from the root key, so every backup of the office has it."""

    def __init__(self, root_seed: bytes) -> None:
        key = SigningKey(hmac.digest(root_seed, KEY_DOMAIN, "sha256"))
        self.public_key = bytes(key.verify_key)
        self._box = SealedBox(key.to_curve25519_private_key())
        self._copy_box = SecretBox(hmac.digest(root_seed, _COPY_KEY_DOMAIN, "sha256"))

    def open(self, sealed: bytes) -> Claim:
        """Decrypt and validate a claim, or raise :class:`BadClaim`. Anyone who has the public key can make one."""
        return decode_claim(self.decrypt(sealed))

    def encrypt_copy(self, claim: Claim) -> bytes:
        """Encrypt what :meth:`open` returns. Reading the copy needs neither a key exchange nor another validation."""
        return bytes(self._copy_box.encrypt(encode_claim(claim)))

    def open_copy(self, encrypted: bytes) -> Claim | None:
        """Return the claim, or None if the copy is damaged or has a newer version."""
        try:
            version, *fields = decode_validated(self._copy_box.decrypt(encrypted))
        except CryptoError:
            return None
        if version not in {1, 2}:
            return None
        claim_id, wristband, time_ms, details, corrects, contested, *email = fields
        payee = None
        if details is not None:
            name, account, bic, address = details
            payee = Payee(name, account, bic, address)
        return Claim(claim_id, wristband, time_ms, payee, corrects, contested, "".join(email))

    def decrypt(self, sealed: bytes) -> bytes:
        try:
            return self._box.decrypt(sealed)
        except CryptoError as error:
            raise BadClaim("the claim is damaged, or was sealed for another event") from error


def seal_claim(claim: Claim, public_key: bytes, seed: bytes) -> bytes:
    """Encrypt a claim for the office. `seed` must be 32 fresh random bytes."""
    return seal_for(encode_claim(claim), public_key, seed)


def encode_claim(claim: Claim) -> bytes:
    """A claim without an email address has version 1, which every office can read."""
    details = encode_payee(claim.payee)
    fields: list[Value] = [claim.id, claim.wristband, claim.time_ms, details, claim.corrects, claim.contested]
    return encode([2, *fields, claim.email] if claim.email else [1, *fields])


def decode_claim(data: bytes) -> Claim:
    """Parse a claim and check its bank details, or raise :class:`BadClaim`."""
    try:
        fields = decode_array(data, bytes_max=SEALED_CLAIM_BYTES_MAX)
    except PeerError as error:
        raise BadClaim("the claim is malformed") from error
    match fields:
        case [1, *common]:
            email = ""
        case [2, *common, str(email)]:
            pass
        case _:
            raise BadClaim("the claim is malformed, or was made by a newer version")
    match common:
        case [bytes(claim_id), bytes(wristband), int(time_ms), details, bytes() | None as corrects, bool(contested)]:
            id_lengths = {len(claim_id), len(claim_id if corrects is None else corrects)}
            if id_lengths == {CLAIM_ID_BYTES} and len(wristband) == CARD_BYTES and 0 <= time_ms <= TIME_MS_MAX:
                try:
                    payee, email = _decode_payee(details), parse_email(email)
                except BadPayee as error:
                    raise BadClaim(f"the claim's details are invalid: {error}") from error
                return Claim(claim_id, wristband, time_ms, payee, corrects, contested, email)
        case _:
            pass
    raise BadClaim("the claim is malformed")


def without_corrected(claims: Iterable[Claim]) -> list[Claim]:
    """Keep only the latest version of each claim, in order of time. The result may still contain competing claims."""
    ordered = sorted(claims, key=lambda claim: (claim.time_ms, claim.id))
    latest = {(claim.wristband, claim.original): claim for claim in ordered}
    return [claim for claim in ordered if latest[claim.wristband, claim.original] is claim]


def encode_payee(payee: Payee | None) -> Value:
    return None if payee is None else [payee.name, payee.account, payee.bic, payee.address]


def _decode_payee(details: object) -> Payee | None:
    match details:
        case None:
            return None
        case [str(name), str(account), str(bic), str(address)]:
            return parse_payee(name, account, bic, address)
        case _:
            raise BadClaim("the claim's bank details are malformed")
