"""Double-spend proofs, which anyone can verify with only the venue's root certificate.

Format (docs/spec/evidence.md is normative; commands and files call a proof a "case")::

    proof = [1, root certificate, [[genesis, tap], [genesis, tap], ...]]      strict CBOR, ordered by entry id

Each tap is a complete signed entry, and its log's genesis carries the certificate of the signing key. In a valid proof:

* every genesis is correctly signed and starts a money log of this venue;
* every tap is a correctly signed, valid TAP entry of that log;
* all taps consumed the same record of the same wristband, and wrote different records;
* no two taps share both device and tap id.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import parse_genesis
from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES, Entry, decode_entry, entry_id, verify_signature
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.limits import DOUBLE_SPEND_BYTES_MAX, DOUBLE_SPEND_TAPS_MAX
from mesh.payments.entries.reasons import describe_reason
from mesh.payments.entries.table import lane_error
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.tap_validation import ValidTap, author_of, read_tap
from mesh.values import replace

PROOF_VERSION: Final = 1


class InvalidProof(PeerError):
    """The data does not prove a double spend."""


class SignedTap(Struct, frozen=True):
    """A verified tap in a proof, with the device that signed it."""

    genesis: bytes
    """The encoded genesis of the tap's log."""
    entry: Entry
    device: DeviceCertificate
    tap: ValidTap


class DoubleSpendProof(Struct, frozen=True):
    """A verified proof that the record `consumed` of the wristband `card` was spent more than once."""

    data: bytes
    """The encoded proof, for storage and for third parties."""
    card: bytes
    consumed: bytes
    taps: tuple[SignedTap, ...]


def make_proof(root: VenueRoot, evidence: Sequence[tuple[bytes, bytes]]) -> DoubleSpendProof:
    """Build and verify a proof from encoded (genesis, tap) pairs. Raise `PeerError` if they prove no double spend."""
    ordered = sorted(evidence, key=lambda pair: entry_id(pair[1]))
    return verify_proof(encode([PROOF_VERSION, root.der, [[genesis, tap] for genesis, tap in ordered]]), root)


def prove_double_spend(
    root: VenueRoot, evidence: Sequence[tuple[bytes, bytes]]
) -> tuple[DoubleSpendProof | None, list[int]]:
    """Build a proof from the (genesis, tap) pairs of a conflict, leaving out taps with bad signatures.

    Returns:
        The proof, or None if fewer than two taps remain, and the indices of the pairs that were left out.

    Raises:
        PeerError: The correctly signed taps do not form a conflict.
    """
    try:
        return make_proof(root, evidence), []
    except PeerError:
        forged = [index for index, pair in enumerate(evidence) if not _is_signed(root, pair)]
        if not forged:
            raise
    signed = [pair for index, pair in enumerate(evidence) if index not in forged]
    return (make_proof(root, signed) if len(signed) >= 2 else None), forged


def _is_signed(root: VenueRoot, pair: tuple[bytes, bytes]) -> bool:
    genesis, tap = pair
    try:
        verify_signature(tap, parse_genesis(genesis, root).certificate.log_key)
    except PeerError:
        return False
    return True


def verify_proof(data: bytes, root: VenueRoot) -> DoubleSpendProof:
    """Decode and verify a proof. Raise `InvalidProof`, or the `PeerError` of an invalid entry in it."""
    match decode_array(data, bytes_max=DOUBLE_SPEND_BYTES_MAX):
        case [int(version), bytes(der), list(pairs)] if version is not True and version == PROOF_VERSION:
            pass
        case _:
            raise InvalidProof("a double-spend proof must be [1, root certificate, [[genesis, tap], ...]]")
    if der != root.der:
        raise InvalidProof("the proof belongs to another venue")
    if not 2 <= len(pairs) <= DOUBLE_SPEND_TAPS_MAX:
        raise InvalidProof(f"a proof must have 2 to {DOUBLE_SPEND_TAPS_MAX} taps")
    taps = _align_on_shared_record([_verify_tap(pair, root) for pair in pairs])
    first = taps[0].tap
    tap_ids = {(signed.tap.fact.author, signed.tap.fact.tap_id) for signed in taps}
    if len(tap_ids) < len(taps) or len({signed.tap.fact.written for signed in taps}) < len(taps):
        raise InvalidProof("the proof contains the same tap twice")
    ids = [signed.entry.id for signed in taps]
    if ids != sorted(ids):
        raise InvalidProof("the taps must be ordered by id")
    return DoubleSpendProof(data, first.card, first.fact.consumed, taps)


def _align_on_shared_record(taps: Sequence[SignedTap]) -> tuple[SignedTap, ...]:
    """Find the record that all taps consumed. A reissue consumes one on each of two wristbands, so try both sides."""
    for first in _sides(taps[0].tap):
        record = (first.card, first.fact.consumed)
        aligned = [
            replace(signed, tap=side)
            for signed in taps
            for side in _sides(signed.tap)
            if (side.card, side.fact.consumed) == record
        ]
        if len(aligned) == len(taps):
            return tuple(aligned)
    raise InvalidProof("the taps did not consume the same record of the same wristband")


def _sides(tap: ValidTap) -> list[ValidTap]:
    return [tap] if tap.replaced is None else [tap, tap.replaced]


def _verify_tap(pair: object, root: VenueRoot) -> SignedTap:
    match pair:
        case [bytes(genesis), bytes(data)]:
            log = parse_genesis(genesis, root)
        case _:
            raise InvalidProof("each tap of a proof must be [genesis, tap]")
    author = log.certificate
    entry = decode_entry(data)
    if entry.kind != Kind.TAP or entry.log_id != entry_id(genesis)[:LOG_ID_BYTES]:
        raise InvalidProof("an entry of the proof is not a tap of the log whose genesis is given")
    if (misplaced := lane_error(entry.kind, log.lane)) is not None:
        raise InvalidProof(describe_reason(misplaced))
    verify_signature(genesis, author.log_key)
    verify_signature(data, author.log_key)
    tap = read_tap(entry.body, author_of(author), entry_id=entry.id, log=0, seq=entry.seq)
    if not isinstance(tap, ValidTap):
        raise InvalidProof(f"a tap of the proof is invalid: {describe_reason(tap.value)}")
    return SignedTap(genesis, entry, author, tap)


def is_tap(data: bytes, tap_id: bytes) -> bool:
    """Return True if the encoded entry is the tap with this id. A forked log has several entries at one seq."""
    try:
        entry = decode_entry(data)
        return entry.kind == Kind.TAP and decode_tap(entry.body).tap_id == tap_id
    except PeerError:
        return False
