"""A manager's entries about paying a wristband's balance to a bank account (docs/spec/payouts.md).

::

    BANK_PAYOUT       body = [run(16), claim(16), card(8), amount_minor, method, payee(32), [payout id(16), ...]]
    PAYOUT_RELEASE    body = [run(16), created_ms, terms, digest(32), count, [[card(8), payout id(16)], ...]]
    PAYOUT_REVERSAL   body = [card(8), payout id(16), reason]
    PAYOUT_CORRECTION body = [card(8), payout id(16), number, reason or null]

A payout's id is the first 16 bytes of its entry's id. Entries reach every device and cannot be erased, so they never
contain a name or an account number. :mod:`mesh.payments.views.wristbands.payouts` defines their effect.
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import batched
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.codec import decode_array, decode_validated, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, TIME_MS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import DIGEST_BYTES, UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES

ID_BYTES: Final = 16
"""The length of the ids of runs, claims and payouts."""
EARLIER_PAYOUTS_MAX: Final = 64
RELEASED_PER_ENTRY_MAX: Final = 1024
TERMS_BYTES_MAX: Final = 2048
PAYOUT_KINDS: Final = (Kind.BANK_PAYOUT, Kind.PAYOUT_RELEASE, Kind.PAYOUT_REVERSAL, Kind.PAYOUT_CORRECTION)


class PayoutMethod(IntEnum):
    TRANSFER = 0
    """A SEPA credit transfer."""
    DONATION = 1
    OTHER_TRANSFER = 2
    """A transfer outside SEPA, or in another currency than the euro."""


class ReversalReason(IntEnum):
    CANCELLED = 0
    """The payout was never released. This has no effect if it was."""
    RETURNED = 1
    """The bank returned the transfer."""
    WITHDRAWN = 2
    """The payout was released, but its file never reached the bank, or the bank rejected the whole file."""


class PayoutRef(NamedTuple):
    card: bytes
    id: bytes


class BankPayout(Struct, frozen=True):
    run: bytes
    claim: bytes
    card: bytes
    amount_minor: int
    method: PayoutMethod
    payee: bytes
    """A salted hash that commits to the claim's name and bank account."""
    earlier: tuple[bytes, ...] = ()
    """The ids of the account's unreversed payouts that `amount_minor` allows for."""

    def encode(self) -> bytes:
        fields = self.run, self.claim, self.card, self.amount_minor, int(self.method), self.payee
        return encode([*fields, list(self.earlier)])


class PayoutRelease(Struct, frozen=True):
    """Permission to hand a run's payouts to the bank. A large run has several, which differ only in `payouts`."""

    run: bytes
    created_ms: int
    terms: bytes
    """What else the office needs to write the same files again. Devices do not interpret it."""
    digest: bytes
    """The SHA-256 hash of the run's files."""
    count: int
    """The number of payouts in all of these entries."""
    payouts: tuple[PayoutRef, ...]

    def encode(self) -> bytes:
        payouts = [[payout.card, payout.id] for payout in self.payouts]
        return encode([self.run, self.created_ms, self.terms, self.digest, self.count, payouts])


class PayoutReversal(Struct, frozen=True):
    card: bytes
    payout: bytes
    reason: ReversalReason

    def encode(self) -> bytes:
        return encode([self.card, self.payout, int(self.reason)])


class PayoutCorrection(Struct, frozen=True):
    card: bytes
    payout: bytes
    number: int
    """One more than that of the correction which this one supersedes. Any correction supersedes the reversals."""
    reason: ReversalReason | None
    """None if the bank has paid. Never `CANCELLED`, because the payout was released."""

    def encode(self) -> bytes:
        return encode([self.card, self.payout, self.number, self.reason and int(self.reason)])


type PayoutBody = BankPayout | PayoutRelease | PayoutReversal | PayoutCorrection


def split_release(
    run: bytes, created_ms: int, terms: bytes, digest: bytes, payouts: Sequence[PayoutRef]
) -> Iterator[PayoutRelease]:
    """Yield the bodies that release these payouts."""
    for part in batched(payouts, RELEASED_PER_ENTRY_MAX):
        yield PayoutRelease(run, created_ms, terms, digest, len(payouts), part)


def decode_bank_payout(body: bytes) -> BankPayout:
    """Decode and validate a BANK_PAYOUT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [run, claim, card, amount, method, payee, [*earlier]] if (
            is_bytes_of(run, ID_BYTES)
            and is_bytes_of(claim, ID_BYTES)
            and is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_int_in(amount, 1, AMOUNT_MINOR_MAX)
            and is_int_in(method, min(PayoutMethod), max(PayoutMethod))
            and is_bytes_of(payee, DIGEST_BYTES)
            and len(earlier) <= EARLIER_PAYOUTS_MAX
            and len(ids := tuple(one for one in earlier if is_bytes_of(one, ID_BYTES))) == len(earlier)
        ):
            return BankPayout(run, claim, card, amount, PayoutMethod(method), payee, ids)
        case _:
            raise PeerError("a BANK_PAYOUT body must be [run, claim, card, amount_minor, method, payee, earlier]")


def decode_validated_payout(body: bytes) -> BankPayout:
    """Decode a body that :func:`decode_bank_payout` has accepted before."""
    run, claim, card, amount, method, payee, earlier = decode_validated(body)
    return BankPayout(run, claim, card, amount, PayoutMethod(method), payee, earlier)


def decode_payout_release(body: bytes) -> PayoutRelease:
    """Decode and validate a PAYOUT_RELEASE body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [run, created_ms, bytes(terms), digest, count, [*payouts]] if (
            is_bytes_of(run, ID_BYTES)
            and is_int_in(created_ms, 0, TIME_MS_MAX)
            and len(terms) <= TERMS_BYTES_MAX
            and is_bytes_of(digest, DIGEST_BYTES)
            and 1 <= len(payouts) <= RELEASED_PER_ENTRY_MAX
            and is_int_in(count, len(payouts), UINT32_MAX)
        ):
            return PayoutRelease(run, created_ms, terms, digest, count, tuple(map(_decode_ref, payouts)))
        case _:
            raise PeerError("a PAYOUT_RELEASE body must be [run, created_ms, terms, digest, count, payouts]")


def _decode_ref(value: object) -> PayoutRef:
    match value:
        case [card, payout_id] if is_bytes_of(card, WRISTBAND_ID_BYTES) and is_bytes_of(payout_id, ID_BYTES):
            return PayoutRef(card, payout_id)
        case _:
            raise PeerError("a released payout must be [card, payout id]")


def decode_payout_reversal(body: bytes) -> PayoutReversal:
    """Decode and validate a PAYOUT_REVERSAL body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [card, payout_id, reason] if (
            is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_bytes_of(payout_id, ID_BYTES)
            and is_int_in(reason, min(ReversalReason), max(ReversalReason))
        ):
            return PayoutReversal(card, payout_id, ReversalReason(reason))
        case _:
            raise PeerError("a PAYOUT_REVERSAL body must be [card, payout id, reason]")


def decode_payout_correction(body: bytes) -> PayoutCorrection:
    """Decode and validate a PAYOUT_CORRECTION body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [card, payout_id, number, reason] if (
            is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_bytes_of(payout_id, ID_BYTES)
            and is_int_in(number, 1, UINT32_MAX)
            and (reason is None or is_int_in(reason, ReversalReason.RETURNED, ReversalReason.WITHDRAWN))
        ):
            return PayoutCorrection(card, payout_id, number, None if reason is None else ReversalReason(reason))
        case _:
            raise PeerError("a PAYOUT_CORRECTION body must be [card, payout id, number, reason]")


def decode_payout_body(kind: int, body: bytes) -> PayoutBody:
    """Decode a body of one of :data:`PAYOUT_KINDS`, or raise `PeerError`."""
    if kind == Kind.BANK_PAYOUT:
        return decode_bank_payout(body)
    if kind == Kind.PAYOUT_CORRECTION:
        return decode_payout_correction(body)
    return decode_payout_release(body) if kind == Kind.PAYOUT_RELEASE else decode_payout_reversal(body)


def payout_wristbands(body: PayoutBody) -> list[bytes]:
    """Return the ids of the wristbands that an entry concerns."""
    return [payout.card for payout in body.payouts] if isinstance(body, PayoutRelease) else [body.card]


def _show_payout(payout: BankPayout) -> dict[str, DisplayValue]:
    return {
        "run": payout.run.hex(),
        "claim": payout.claim.hex(),
        "card": payout.card.hex(),
        "amount_minor": payout.amount_minor,
        "method": payout.method.name.lower(),
        "payee": payout.payee.hex(),
        "earlier": [payout_id.hex() for payout_id in payout.earlier],
    }


def _show_release(release: PayoutRelease) -> dict[str, DisplayValue]:
    return {
        "run": release.run.hex(),
        "created_ms": release.created_ms,
        "terms": release.terms.hex(),
        "digest": release.digest.hex(),
        "count": release.count,
        "payouts": [{"card": ref.card.hex(), "payout": ref.id.hex()} for ref in release.payouts],
    }


def _show_reversal(reversal: PayoutReversal) -> dict[str, DisplayValue]:
    return {"card": reversal.card.hex(), "payout": reversal.payout.hex(), "reason": reversal.reason.name.lower()}


def _show_correction(correction: PayoutCorrection) -> dict[str, DisplayValue]:
    return {
        "card": correction.card.hex(),
        "payout": correction.payout.hex(),
        "number": correction.number,
        "reason": "paid" if correction.reason is None else correction.reason.name.lower(),
    }


BANK_PAYOUT: Final = EntryDefinition(Kind.BANK_PAYOUT, Lane.CONTROL, decode_bank_payout, _show_payout, MANAGERS)
PAYOUT_RELEASE: Final = EntryDefinition(
    Kind.PAYOUT_RELEASE, Lane.CONTROL, decode_payout_release, _show_release, MANAGERS
)
PAYOUT_REVERSAL: Final = EntryDefinition(
    Kind.PAYOUT_REVERSAL, Lane.CONTROL, decode_payout_reversal, _show_reversal, MANAGERS
)
PAYOUT_CORRECTION: Final = EntryDefinition(
    Kind.PAYOUT_CORRECTION, Lane.CONTROL, decode_payout_correction, _show_correction, MANAGERS
)
