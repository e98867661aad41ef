"""Keyed hashes that stand for bank details in entries and ids. Without the root key, nobody can test a guess."""

import hmac
from typing import Final

from mesh.core.codec import Value, encode
from mesh.office.payouts.claim import CLAIM_ID_BYTES, Claim, encode_payee
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.payer import Payer

_KEY_DOMAIN: Final = b"tapmesh/payout-key/1"


class Commitments:
    """Derived from the root key, so that a restored office computes the same values."""

    def __init__(self, root_seed: bytes) -> None:
        self._key = hmac.digest(root_seed, _KEY_DOMAIN, "sha256")

    def payee(self, run: bytes, claim: Claim) -> bytes:
        return self._hash("payee", run, claim.id, claim.wristband, encode_payee(claim.payee))

    def payer(self, run: bytes, payer: Payer) -> bytes:
        return self._hash("debtor", run, payer.name, payer.iban, payer.bic)

    def imported_claim_id(self, wristband: bytes, payee: Payee | None, attempt: int) -> bytes:
        return self._hash("claim", wristband, encode_payee(payee and payee.canonical()), attempt)[:CLAIM_ID_BYTES]

    def _hash(self, *fields: Value) -> bytes:
        return hmac.digest(self._key, encode(list(fields)), "sha256")
