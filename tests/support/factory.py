"""In-memory venues, devices, logs and wristbands, with real signatures.

The same names give the same keys, entries and ids in every run::

    venue = Venue()
    till, bar = venue.device("till", Role.TILL), venue.device("bar A", Role.READER)
    till_log, bar_log = LogWriter(till), LogWriter(bar)
    band = Wristband(venue, 1)
    band.issue(till_log, 2000)
    clone = band.clone()
    band.sell(bar_log, 650)
"""

import hashlib
from collections.abc import Sequence
from copy import copy, replace
from typing import Final

from mesh.core.chain import KnownHead, encode_batch, encode_genesis
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, Position, entry_id, sign_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.log_flags import LogFlag, flagged_nonce
from mesh.core.signing import Domain
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.payments.entries.packed_record import mac
from mesh.payments.entries.tap_body import AbortBody, TapBody
from mesh.payments.entries.wristband_record import (
    NO_PARENT,
    PACKED_VERSION,
    RECORD_BYTES,
    WristbandRecord,
    decode_record,
    key_id,
    parent_field,
    reader_field,
    record_hash,
)
from mesh.testing.virtual import authority as issued
from mesh.testing.virtual.authority import EnrolledDevice, derive_seed

__all__ = ["EnrolledDevice", "LogWriter", "Venue", "Wristband"]

NOON_MS: Final = 1_780_000_000_000
NO_DOCUMENT: Final = hashlib.sha256(b"").digest()
_LOWERING: Final = frozenset({Operation.SALE, Operation.PAYOUT})


class Venue(issued.VenueAuthority):
    """A certificate authority for logs that tests construct directly."""

    def revocation(self, device: EnrolledDevice, *cutoff: tuple[LogWriter, int], number: int = 1) -> bytes:
        """Sign a revocation that keeps each given log valid up to the given seq."""
        positions = {log.log_id: Position(seq, log.ids[seq]) for log, seq in cutoff}
        return self.revoke(device, positions, number=number)


class LogWriter:
    """One log of one device, held in memory. `entries` and `ids` begin with the genesis."""

    def __init__(
        self,
        device: EnrolledDevice,
        lane: Lane = Lane.MONEY,
        *,
        number: int = 0,
        known: Sequence[LogWriter] = (),
        time_ms: int = NOON_MS,
        flags: LogFlag | None = None,
        night: int | None = None,
        bar: bytes = b"",
    ) -> None:
        """Open log `number` of `device` in `lane`; its genesis names the heads of the logs in `known`."""
        self.device = device
        self.time_ms = time_ms
        heads = [KnownHead(log.log_id, log.head_seq, log.head_id) for log in known]
        nonce = derive_seed(device.certificate.serial, lane, number)[:16]
        if flags is not None or night is not None:
            nonce = flagged_nonce(flags or LogFlag(0), nonce, night, bar)
        body = encode_genesis(device.certificate.der, nonce, lane, heads)
        self.log_id: bytes = b""
        self.entries: list[bytes] = []
        self.ids: list[bytes] = []
        genesis = self.append(Kind.GENESIS, body)
        self.log_id = entry_id(genesis)[:LOG_ID_BYTES]

    @property
    def head_seq(self) -> int:
        return len(self.entries) - 1

    @property
    def head_id(self) -> bytes:
        return self.ids[-1]

    def append(self, kind: int, body: bytes) -> bytes:
        """Sign the next entry and return its bytes; the log's clock moves on by one second."""
        entry = sign_entry(
            self.device.sign_raw,
            log_id=self.log_id,
            seq=len(self.entries),
            prev=self.ids[-1] if self.ids else NO_PREV,
            time_ms=self.time_ms,
            kind=int(kind),
            body=body,
        )
        self.entries.append(entry)
        self.ids.append(entry_id(entry))
        self.time_ms += 1000
        return entry

    def append_forged(self, kind: int, body: bytes) -> bytes:
        """Append an entry with an invalid signature. Later entries still link to its hash."""
        entry = self.append(kind, body)
        self.entries[-1] = entry[:-1] + bytes([entry[-1] ^ 1])
        self.ids[-1] = entry_id(self.entries[-1])
        return self.entries[-1]

    def abort(self, tap_id: bytes, written: bytes) -> bytes:
        """Abort the tap that would have written this record."""
        return self.append(Kind.ABORT, AbortBody(tap_id, record_hash(written)).encode())

    def fork(self, length: int | None = None) -> LogWriter:
        """Return an independent writer that shares the first `length` entries."""
        other = copy(self)
        other.entries, other.ids = self.entries[:length], self.ids[:length]
        return other

    def runs(self, first_seq: int = 0, *, entries_max: int = BATCH_ENTRIES_MAX) -> list[tuple[bytes, int, bytes]]:
        """Split the entries from `first_seq` into (log id, count, blob) batches within the protocol's limits."""
        batches: list[tuple[bytes, int, bytes]] = []
        batch: list[bytes] = []
        for entry in self.entries[first_seq:]:
            if batch and (len(batch) == entries_max or len(encode_batch([*batch, entry])) > BATCH_BYTES_MAX):
                batches.append((self.log_id, len(batch), encode_batch(batch)))
                batch = []
            batch.append(entry)
        if batch:
            batches.append((self.log_id, len(batch), encode_batch(batch)))
        return batches


class Wristband:
    """A wristband reduced to its current record, `sealed`, which includes the signature or MAC."""

    def __init__(self, venue: issued.VenueAuthority, number: int, mac_key: bytes | None = None) -> None:
        self.mac_key = mac_key
        """The event's MAC key, if this is a small chip with packed records."""
        self.card = derive_seed(venue.name, "card", number)[:8]
        self.event = venue.root.venue_id[:4]
        self.sealed = b""
        self._copies = 0

    @property
    def record(self) -> WristbandRecord | None:
        return decode_record(self.sealed[:RECORD_BYTES]) if self.sealed else None

    @property
    def balance(self) -> int:
        return 0 if self.record is None else self.record.balance

    def clone(self) -> Wristband:
        self._copies += 1
        other = copy(self)
        other._copies = self._copies * 1000
        return other

    def issue(self, log: LogWriter, amount_minor: int = 0) -> TapBody:
        return self.tap(log, Operation.ISSUE, amount_minor)

    def top_up(self, log: LogWriter, amount_minor: int) -> TapBody:
        return self.tap(log, Operation.TOP_UP, amount_minor)

    def sell(self, log: LogWriter, amount_minor: int) -> TapBody:
        return self.tap(log, Operation.SALE, amount_minor)

    def void(self, log: LogWriter, sale: TapBody, amount_minor: int | None = None) -> TapBody:
        """Void all or part of a sale."""
        amount = sale.amount_minor if amount_minor is None else amount_minor
        return self.tap(log, Operation.VOID, amount, about=sale.tap_id)

    def reissue(self, log: LogWriter, old: Wristband, amount_minor: int) -> TapBody:
        """Transfer an amount from `old`, consuming its current record."""
        return self.tap(log, Operation.REISSUE, amount_minor, about=old.sealed[:RECORD_BYTES])

    def tap(
        self,
        log: LogWriter,
        operation: Operation,
        amount_minor: int,
        *,
        tap_id: bytes | None = None,
        about: bytes = b"",
    ) -> TapBody:
        """Write the next record, append the tap to `log` and return its body.

        Nothing is validated, so tests can create invalid taps such as overdrafts.
        """
        body = self.propose(log.device, operation, amount_minor, tap_id=tap_id, about=about)
        log.append(Kind.TAP, body.encode())
        self.sealed = body.written
        return body

    def propose(
        self,
        device: EnrolledDevice,
        operation: Operation,
        amount_minor: int,
        *,
        tap_id: bytes | None = None,
        about: bytes = b"",
    ) -> TapBody:
        """Build a tap's body without changing the wristband or a log."""
        before = self.record
        record = self._next(before, device, operation, amount_minor)
        sealed = seal(device, record) if self.mac_key is None else self._packed(record)
        if tap_id is None:
            tap_id = derive_seed("tap", device.certificate.serial, self._copies, sealed.hex())[:16]
        return TapBody(tap_id, operation, amount_minor, self.sealed, sealed, NO_DOCUMENT, about)

    def _packed(self, record: WristbandRecord) -> bytes:
        reader, parent = reader_field(PACKED_VERSION, record.reader), parent_field(PACKED_VERSION, record.parent)
        packed = replace(record, version=PACKED_VERSION, reader=reader, parent=parent).encode()
        assert self.mac_key is not None
        return packed + mac(self.mac_key, packed)

    def _next(
        self, before: WristbandRecord | None, device: EnrolledDevice, operation: Operation, amount_minor: int
    ) -> WristbandRecord:
        balance, spent, seq = (0, 0, 0) if before is None else (before.balance, before.offline_spent, before.seq)
        if operation in _LOWERING:
            balance = max(0, balance - amount_minor)
            spent += amount_minor
        else:
            balance += amount_minor
        return WristbandRecord(
            card=self.card,
            event=self.event,
            seq=seq + 1,
            balance=balance,
            offline_spent=spent,
            allowance_seq=0,
            period=0,
            reader=key_id(device.public_key),
            parent=record_hash(self.sealed)[:8] if self.sealed else NO_PARENT,
        )


def seal(device: EnrolledDevice, record: WristbandRecord) -> bytes:
    """Return the signed 106-byte record of an ISO-DEP chip."""
    data = record.encode()
    return data + device.sign(Domain.CARD, data)
