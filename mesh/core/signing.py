"""Safe use of a device's log key: domain separation, and protection against accidental equivocation.

The key signs entries, wristband records, acknowledgements and requests. Every signed message starts with its domain,
and no domain is a prefix of another. Entries have their own signing operation, because two signatures at one seq of a
log prove a fork, even if a bug caused them. :class:`EquivocationGuard` enforces that:

* seq 0 is a genesis, and opens a new log,
* any other entry continues a log that this signer opened,
* its seq and `prev` follow the last signed entry exactly,
* a log is closed if signing fails, because a signature may have been produced anyway.

The guard's state need not be durable, because every process opens new logs (docs/adr/0080).
"""

from collections.abc import Callable, Sequence
from enum import Enum
from typing import Final, cast

from mesh.core.chain import EntryBatch, Fields, KnownHead
from mesh.core.codec import Value, encode
from mesh.core.entry import (
    ENTRY_VERSION,
    LOG_ID_BYTES,
    NO_PREV,
    SIGNATURE_DOMAIN,
    Position,
    check_fields,
    encode_payload,
    entry_id,
)
from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.limits import LOGS_PER_SIGNER_MAX

_ADVICE: Final = (
    "Nothing was signed, and earlier signatures remain valid. Restart the program: it opens new logs and recovers "
    "from its stores. This is a bug, so please report it"
)


class Domain(Enum):
    """Signature prefixes for everything except entries. CARD is a wristband record, RECEIPT an acknowledgement."""

    CARD = b"tapmesh/card/1"
    RECEIPT = b"tapmesh/receipt/1"
    REQUEST = b"tapmesh/request/1"
    CHECK = b"tapmesh/check/1"
    FISCAL_MARK = b"tapmesh/fiscal-mark/1"
    SUCCESSION = b"tapmesh/succession/1"
    ACK_BATCH = b"tapmesh/ack-batch/1"
    ARCHIVE = b"tapmesh/archive/1"
    TRADER_STATEMENT = b"tapmesh/statement/1"


type RawSign = Callable[[bytes], bytes]
"""Returns the 64-byte Ed25519 signature (RFC 8032) of any message. A signer never exposes this."""
type Contents = Sequence[tuple[int, bytes]]
"""The kind and body of each of several entries."""
type SignStatement = Callable[[Domain, bytes], bytes]
"""Returns the 64-byte signature of a message under a domain, like `mesh.ports.StatementSigner.sign`."""


class RefusedToSign(LocalError):
    """The signer refused an unsafe request. Nothing was signed."""


class SeqAlreadySigned(RefusedToSign):
    """The seq was already signed, so signing again would fork the log."""


class SeqSkipped(RefusedToSign):
    """The seq would leave a permanent gap in the log."""


class NotOurLog(RefusedToSign):
    """The log was opened by another process, or closed after a signing failure."""


class NotTheLastEntry(RefusedToSign):
    """The `prev` is not the id of the last signed entry."""


class NoGenesis(RefusedToSign):
    """Entry 0 is not a genesis, or a genesis is not entry 0."""


class TooManyOpenLogs(RefusedToSign):
    """The process has opened `LOGS_PER_SIGNER_MAX` logs."""


class NotAStatement(RefusedToSign):
    """The signature domain is not a :class:`Domain`."""


def encode_statement(domain: object, message: bytes) -> bytes:
    """Prefix a message with its domain for signing, or raise :class:`NotAStatement`."""
    if type(domain) is not Domain:
        raise NotAStatement(f"{domain!r} is not a known signature domain; use sign_entry for entries. {_ADVICE}")
    return domain.value + message


class EquivocationGuard:
    """Tracks the last entry signed in each log. Not thread-safe: the caller must hold a lock."""

    __slots__ = ("_heads", "_opened")

    def __init__(self) -> None:
        self._heads: dict[bytes, Position] = {}
        self._opened: set[bytes] = set()
        """All logs ever opened, including those closed after a failure."""

    def next_seq(self, log_id: bytes) -> int | None:
        """Return the only seq that can be signed next, or None if the log is unknown or closed."""
        head = self._heads.get(log_id)
        return None if head is None else head.seq + 1

    def sign_next(
        self, sign: RawSign, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes
    ) -> bytes:
        """Sign and return the next entry, or raise :class:`RefusedToSign`.

        Refusals happen before `sign` is called, except for a repeated genesis, whose id depends on the signature.
        Invalid fields raise `BadField` and change nothing. An exception from `sign` propagates and closes the log.
        """
        if seq != 0:
            return self.sign_batch(sign, KnownHead(log_id, seq - 1, prev), time_ms, [(kind, body)]).entries[0]
        payload = encode_payload(log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body)
        self._require_genesis(prev, kind)
        entry = payload + sign(SIGNATURE_DOMAIN + payload)
        self._open(entry_id(entry))
        return entry

    def sign_batch(self, sign: RawSign, head: KnownHead, time_ms: int, contents: Contents) -> EntryBatch:
        """Like :meth:`sign_next`, for the entries that follow `head`. If one is refused, none is signed."""
        log_id, prev = head.log_id, head.id
        rows: list[list[Value]] = [
            [ENTRY_VERSION, log_id, seq, prev, time_ms, kind, body]
            for seq, (kind, body) in enumerate(contents, head.seq + 1)
        ]
        for row in rows:
            check_fields(row)
        self._claim_seq(log_id, head.seq + 1, prev, [kind for kind, _ in contents])
        entries, ids = [], []
        for row in rows:
            row[3] = prev  # Known only once the previous entry is signed.
            payload = encode(row)
            entries.append(entry := payload + sign(SIGNATURE_DOMAIN + payload))
            ids.append(prev := entry_id(entry))
        self._heads[log_id] = Position(head.seq + len(rows), prev)
        return EntryBatch(log_id, entries, cast("list[Fields]", rows), ids)

    def _open(self, genesis_id: bytes) -> None:
        """Register a new log. Reopening one would allow seq 1 to be signed again."""
        log_id = genesis_id[:LOG_ID_BYTES]
        if log_id in self._opened:
            raise SeqAlreadySigned(
                f"refusing to open log {log_id.hex()} again with the same genesis: that would fork it. "
                "Restart the program"
            )
        self._opened.add(log_id)
        self._heads[log_id] = Position(0, genesis_id)

    def _require_genesis(self, prev: bytes, kind: int) -> None:
        if kind != Kind.GENESIS or prev != NO_PREV:
            raise NoGenesis(f"refusing to sign an entry 0 that does not open a log. {_ADVICE}")
        if len(self._opened) >= LOGS_PER_SIGNER_MAX:
            raise TooManyOpenLogs(
                f"this process has opened {LOGS_PER_SIGNER_MAX} logs; up to four is normal. {_ADVICE}"
            )

    def _claim_seq(self, log_id: bytes, seq: int, prev: bytes, kinds: Sequence[int]) -> None:
        head = self._heads.get(log_id)
        if head is None:
            raise NotOurLog(
                f"refusing to continue log {log_id.hex()}, which this process did not open. Another process "
                f"or a cloned device may have extended it, and a fork would make later entries untrusted. {_ADVICE}"
            )
        if seq <= head.seq:
            raise SeqAlreadySigned(
                f"refusing to sign seq {seq} of log {log_id.hex()} again, after seq {head.seq}. That would fork it "
                f"and make later entries untrusted. {_ADVICE}"
            )
        if seq > head.seq + 1:
            raise SeqSkipped(
                f"refusing to sign seq {seq} of log {log_id.hex()} right after seq {head.seq}: the gap could never "
                f"be filled, and peers would reject the rest. {_ADVICE}"
            )
        if prev != head.id:
            raise NotTheLastEntry(
                f"refusing to sign seq {seq} of log {log_id.hex()} whose prev is not the last signed entry: "
                f"the chain would break and all later entries would be invalid. {_ADVICE}"
            )
        if Kind.GENESIS in kinds:
            seq += kinds.index(Kind.GENESIS)
            raise NoGenesis(f"refusing to sign a genesis at seq {seq} of log {log_id.hex()}. {_ADVICE}")
        # Close the log until signing succeeds, so that a retry after a key failure cannot sign this seq twice.
        del self._heads[log_id]
