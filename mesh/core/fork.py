"""Fork proofs: evidence that a log's author equivocated by signing two different entries with one seq.

The body is ``[genesis, entry, entry]``. The genesis carries the author's certificate, so verification needs only the
venue root. The entries are sorted by id, so that every node builds the same bytes from the same evidence.
"""

from msgspec import Struct

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES, decode_entry, entry_id, verify_signature
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX


class NotAFork(PeerError):
    """The entries do not prove equivocation."""


class ForkProof(Struct, frozen=True):
    """Evidence that the key of `log_id` signed two different entries at `seq`."""

    log_id: bytes
    seq: int
    body: bytes


def prove_fork(genesis: bytes, one: bytes, other: bytes, root: VenueRoot) -> ForkProof | None:
    """Build a proof from raw entries, or raise `PeerError`. Return None if it would not fit in one entry.

    Both branches replicate, so nodes also detect such a fork without a proof.
    """
    first, second = sorted((one, other), key=entry_id)
    log_id, seq = _verify(genesis, first, second, root)
    body = encode([genesis, first, second])
    return ForkProof(log_id, seq, body) if len(body) <= ENTRY_BODY_BYTES_MAX else None


def check_fork_proof(body: bytes, root: VenueRoot) -> ForkProof:
    """Check the body of a FORK_PROOF entry from the venue root alone, or raise a `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(genesis), bytes(first), bytes(second)]:
            pass
        case _:
            raise NotAFork("a fork proof is [genesis, entry, entry]")
    if entry_id(first) >= entry_id(second):
        raise NotAFork("the two entries of a proof are different and ordered by id")
    log_id, seq = _verify(genesis, first, second, root)
    return ForkProof(log_id, seq, body)


def _verify(genesis: bytes, first: bytes, second: bytes, root: VenueRoot) -> tuple[bytes, int]:
    author: Genesis = parse_genesis(genesis, root)
    log_id = entry_id(genesis)[:LOG_ID_BYTES]
    left, right = decode_entry(first), decode_entry(second)
    if left.log_id != log_id or right.log_id != log_id:
        raise NotAFork("the entries are not both of the log whose genesis is given")
    if left.seq != right.seq or first == second:
        raise NotAFork("the entries are not two different ones at one seq")
    for data in (genesis, first, second):
        verify_signature(data, author.certificate.log_key)
    return log_id, left.seq
