"""Reconstruct the transactions of devices that lost their storage.

There are three sources, and the result depends only on the set of entries folded:

* Entries that had been replicated to peers and couriers survive intact.
* Other readers' taps contain the wristband records that they read. If the lost device signed such a record and no
  stored entry wrote it, the write is proven and its amount can be reconstructed (:mod:`.views.wristbands.gaps`).
  A MAC proves nothing, because the reader that reported it has the same key.
* A later genesis of the device, a settlement acknowledgement or a revocation cutoff shows how long a log was. An
  acknowledgement also gives the sum of its sales.

Other taps cannot be listed. For a device that cannot credit wristbands, they are bounded by the last known balances.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.log_flags import ACKNOWLEDGEMENT_KINDS
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.tap_body import decode_taps
from mesh.payments.entries.tap_validation import LogAuthor, TapRejection, author_of, validate_taps
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.formats.acknowledgement import decode_acknowledgement, verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    batch_of_one,
    decode_acknowledgement_batch,
    verify_acknowledgement_batch,
)
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.wristbands.gap_search import find_gaps
from mesh.payments.views.wristbands.gaps import Gap, KnownRecord, balance_last_seen, known_record
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.payments.views.wristbands.witnesses import WristbandSource, WriterProof


class EntryLocation(NamedTuple):
    log_id: bytes
    seq: int


class OperationTotal(NamedTuple):
    operation: Operation
    taps: int
    amount_minor: int


@dataclass(frozen=True, slots=True)
class WitnessedGap:
    """A gap in the history of the wristband `card`, ending in a signed record that another reader read."""

    card: bytes
    gap: Gap
    writer: int
    """The serial number of the record's signer."""
    shown_in: EntryLocation
    """The tap that read the record; the lowest location if there are several."""
    is_given_up: bool
    """True if the writer aborted the write."""


@dataclass(frozen=True, slots=True)
class UnverifiedRecord:
    """A record that names a lost device as its writer, without a valid signature. The tap at `shown_in` read it."""

    card: bytes
    shown_in: EntryLocation
    said: Gap | None = None
    """The gap that a record with a MAC implies; None for a record with a bad signature."""


@dataclass(frozen=True, slots=True)
class RecoveredLog:
    """The surviving part of a lost device's log."""

    log_id: bytes
    serial: int
    lane: Lane | None
    """None if even the genesis is missing."""
    entries: int
    known_entries: int
    """The number of entries that the log is known to have had."""
    first_time_ms: int | None
    last_time_ms: int | None
    missing_sales_minor: int | None
    """Sales minus voids in the missing entries; None unless an acknowledgement covers them all."""

    @property
    def missing(self) -> int:
        return self.known_entries - self.entries


@dataclass(frozen=True, slots=True)
class RecoveryReport:
    """Everything known about the transactions of some lost devices."""

    devices: tuple[DeviceCertificate, ...]
    revoked: frozenset[int]
    """The revoked serials. Their signatures may have been made by whoever has the disk."""
    logs: tuple[RecoveredLog, ...]
    held: tuple[OperationTotal, ...]
    """Taps whose entries are stored."""
    not_counted: tuple[OperationTotal, ...]
    """The subset of `held` that is untrusted, aborted or duplicated."""
    shown: tuple[WitnessedGap, ...]
    """Single missing writes, with exact amounts."""
    together: tuple[WitnessedGap, ...]
    """Gaps of several writes that end with a lost device's record. The total is exact, the other writers unknown."""
    perhaps: tuple[WitnessedGap, ...]
    """Gaps of several writes that end with another device's record. A lost device may have made the earlier ones."""
    given_up: tuple[WitnessedGap, ...]
    """Writes that their device aborted. Their amounts are owed to the guests."""
    hearsay: tuple[UnverifiedRecord, ...]
    unseen_sales_minor_max: int | None
    """Upper bound on the sales that left no trace; None if a device could credit wristbands."""


@dataclass(slots=True)
class _Log:
    genesis: Genesis
    author: LogAuthor
    spans: list[tuple[int, int]]
    first_time_ms: int | None = None
    last_time_ms: int | None = None


class RecoveryView:
    """Evidence about lost entries. Fold the same entries into `cards` and `devices` before calling :meth:`recover`."""

    def __init__(self, cards: WristbandsView, devices: DevicesView, root: VenueRoot) -> None:
        self._wristbands = cards
        self._devices = devices
        self._root = root
        self._logs: dict[bytes, _Log] = {}
        self._written: set[bytes] = set()
        self._witnesses: dict[bytes, dict[bytes, EntryLocation]] = {}
        """For each record that no stored tap wrote, by hash prefix: the bytes as read, and the tap that read them."""
        self._acknowledgements: defaultdict[bytes, list[tuple[AcknowledgedHead, int, bytes]]] = defaultdict(list)
        """By log: each unverified head, with the kind and body of the entry that states it."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Register a log's author. Call this before folding any of its entries."""
        self._devices.add(genesis.certificate)
        if log_id not in self._logs:
            self._logs[log_id] = _Log(genesis, author_of(genesis.certificate), [])

    def fold(self, run: EntryBatch) -> None:
        """Add a batch of an opened log."""
        log = self._logs[run.log_id]
        log.spans.append((run.first_seq, run.last_seq))
        times = [fields[TIME_MS] for fields in run.fields]
        known = [time for time in (log.first_time_ms, log.last_time_ms) if time is not None]
        log.first_time_ms, log.last_time_ms = min(times + known), max(times + known)
        if log.genesis.lane is Lane.MONEY:
            self._fold_taps(run, log.author)
        elif log.genesis.lane is Lane.CONTROL:
            for fields in run.fields:
                if fields[KIND] in ACKNOWLEDGEMENT_KINDS:
                    self._fold_acknowledgement(fields)

    def _fold_taps(self, batch: EntryBatch, author: LogAuthor) -> None:
        taps = [fields for fields in batch.fields if fields[KIND] == Kind.TAP]
        decoded = decode_taps([fields[BODY] for fields in taps])
        for fields, values, result in zip(taps, decoded, validate_taps(decoded, author), strict=True):
            if isinstance(result, TapRejection):
                continue
            assert values is not None, "an undecodable body is rejected"
            witness, written = values[3], record_hash(values[4])[:HASH_PREFIX_BYTES]
            self._written.add(written)
            self._witnesses.pop(written, None)
            consumed = result[1] if isinstance(result, tuple) else result.consumed
            if witness and consumed not in self._written:
                location, locations = EntryLocation(batch.log_id, fields[SEQ]), self._witnesses.setdefault(consumed, {})
                locations[witness] = min(location, locations.get(witness, location))

    def _fold_acknowledgement(self, fields: Fields) -> None:
        kind, body = fields[KIND], fields[BODY]
        try:
            batch = (
                batch_of_one(decode_acknowledgement(body))
                if kind == Kind.RECEIPT
                else decode_acknowledgement_batch(body)
            )
        except PeerError:
            return
        for head in batch.heads:
            self._acknowledgements[head.log_id].append((head, kind, body))

    # -- Queries ---------------------------------------------------------------------------------------------------

    def recover(self, serials: Collection[int]) -> RecoveryReport:
        """Build the report for the devices with these serial numbers."""
        certificates = [device for device in self._devices.all() if device.serial in serials]
        witnessed, unverified = self._find_gaps(frozenset(serials))
        own = [write for write in witnessed if write.writer in serials]
        missed = [write for write in own if not write.is_given_up]
        stored, invalid = self._tap_totals(frozenset(serials))
        sells_only = all(Role.TILL not in certificate.roles for certificate in certificates)
        return RecoveryReport(
            devices=tuple(certificates),
            revoked=frozenset(serial for serial in serials if serial in self._wristbands.trust.revocations),
            logs=tuple(self._recover_logs(frozenset(serials))),
            held=stored,
            not_counted=invalid,
            shown=tuple(write for write in missed if write.gap.writes == 1),
            together=tuple(write for write in missed if write.gap.writes > 1),
            perhaps=tuple(write for write in witnessed if write.writer not in serials and write.gap.writes > 1),
            given_up=tuple(write for write in own if write.is_given_up),
            hearsay=unverified,
            unseen_sales_minor_max=self._total_balance() if certificates and sells_only else None,
        )

    def _find_gaps(self, serials: frozenset[int]) -> tuple[tuple[WitnessedGap, ...], tuple[UnverifiedRecord, ...]]:
        source, by_wristband = WristbandSource(self._wristbands, self._devices), defaultdict(list)
        shown_in = {data: location for locations in self._witnesses.values() for data, location in locations.items()}
        for data in sorted(shown_in, key=lambda data: (shown_in[data], data)):
            by_wristband[decode_record(data[:RECORD_BYTES]).card].append(source.verify(data))
        witnessed, unverified = [], []
        for card, witnesses in by_wristband.items():
            signed = [witness for witness in witnesses if witness.proof is WriterProof.SIGNATURE]
            for gap in find_gaps(self._wristbands, card, signed):
                serial, location = gap.witness.writers[0].serial, shown_in[gap.witness.sealed]
                witnessed.append(WitnessedGap(card, gap.amounts, serial, location, gap.is_aborted))
            for gap in find_gaps(self._wristbands, card, witnesses):
                if gap.witness not in signed and any(writer.serial in serials for writer in gap.witness.writers):
                    said = gap.amounts if gap.witness.proof is WriterProof.MAC else None
                    unverified.append(UnverifiedRecord(card, shown_in[gap.witness.sealed], said))
        ordered = sorted(witnessed, key=lambda write: (write.card, write.gap.last_seq, write.shown_in))
        return tuple(ordered), tuple(sorted(unverified, key=lambda write: (write.card, write.shown_in)))

    def _known_records(self, wristband: bytes) -> list[KnownRecord]:
        taps = self._wristbands.taps(wristband)
        return [known_record(decode_record(written)) for txn, written in taps if txn.operation != MOVED_AWAY]

    def _total_balance(self) -> int:
        return sum(balance_last_seen(self._known_records(wristband)) for wristband in self._wristbands.cards())

    def _tap_totals(self, serials: frozenset[int]) -> tuple[tuple[OperationTotal, ...], tuple[OperationTotal, ...]]:
        numbers = {number for number, log_id in self._wristbands.log_ids().items() if self._serial(log_id) in serials}
        stored: defaultdict[int, list[int]] = defaultdict(list)
        invalid: defaultdict[int, list[int]] = defaultdict(list)
        for wristband in self._wristbands.cards():
            taps = self._wristbands.taps(wristband)
            transactions = {txn for txn, _ in taps if txn.log in numbers and txn.operation != MOVED_AWAY}
            uncounted = set(self._wristbands.account(wristband).uncounted) if transactions else set()
            for txn in transactions:
                stored[txn.named_operation].append(txn.amount_minor)
                if txn in uncounted:
                    invalid[txn.named_operation].append(txn.amount_minor)
        return _operation_totals(stored), _operation_totals(invalid)

    def _serial(self, log_id: bytes) -> int | None:
        log = self._logs.get(log_id)
        return None if log is None else log.genesis.certificate.serial

    # -- Logs ------------------------------------------------------------------------------------------------------

    def _recover_logs(self, serials: frozenset[int]) -> list[RecoveredLog]:
        heads: dict[bytes, tuple[int, int]] = {}
        """The author's serial and the highest known seq, by log id."""
        for serial, log_id, seq in self._known_lengths(serials):
            heads[log_id] = (serial, max(seq, heads.get(log_id, (0, -1))[1]))
        return [self._recover_log(log_id, serial, seq) for log_id, (serial, seq) in sorted(heads.items())]

    def _known_lengths(self, serials: frozenset[int]) -> Iterable[tuple[int, bytes, int]]:
        """Yield (serial, log id, seq) for each lower bound on a log's head. A device can attest only to its own
        logs.
        """
        for log_id, log in self._logs.items():
            serial = log.genesis.certificate.serial
            if serial not in serials:
                continue
            yield serial, log_id, max((last for _, last in log.spans), default=0)
            for head in log.genesis.known_heads:
                if head.log_id not in self._logs or self._logs[head.log_id].author.log_key == log.author.log_key:
                    yield serial, head.log_id, head.seq
            acknowledgement = self._best_acknowledgement(log_id)
            if acknowledgement is not None:
                yield serial, log_id, acknowledgement.head_seq
        revocations = self._wristbands.trust.revocations
        for serial in serials:
            for statement in revocations.holding(serial):
                for log_id, cutoff in statement.cut.items():
                    if self._serial(log_id) in (None, serial):
                        yield serial, log_id, cutoff.seq

    def _best_acknowledgement(self, log_id: bytes) -> AcknowledgedHead | None:
        """Return the log's highest valid acknowledgement from an unrevoked settlement service."""
        for acknowledgement, kind, data in sorted(
            self._acknowledgements.get(log_id, ()), key=lambda item: (-item[0].head_seq, item[2])
        ):
            verify = verify_acknowledgement if kind == Kind.RECEIPT else verify_acknowledgement_batch
            try:
                signer = verify(data, self._root).signer
            except PeerError:
                continue
            if signer.serial not in self._wristbands.trust.revocations:
                return acknowledgement
        return None

    def _recover_log(self, log_id: bytes, serial: int, known_to: int) -> RecoveredLog:
        log = self._logs.get(log_id)
        if log is None:
            return RecoveredLog(log_id, serial, None, 0, known_to + 1, None, None, None)
        entries = _count_distinct_seqs(log.spans)
        missing_sales = self._missing_sales(log_id, known_to) if entries <= known_to else None
        times = (log.first_time_ms, log.last_time_ms)
        return RecoveredLog(log_id, serial, log.genesis.lane, entries, known_to + 1, *times, missing_sales)

    def _missing_sales(self, log_id: bytes, known_to: int) -> int | None:
        """Return acknowledged minus stored sales, if the acknowledgement covers the whole log and it never forked."""
        acknowledgement = self._best_acknowledgement(log_id)
        if acknowledgement is None or acknowledgement.head_seq != known_to or acknowledgement.sum_minor is None:
            return None
        (number,) = (number for number, known in self._wristbands.log_ids().items() if known == log_id)
        signs = {Operation.SALE: 1, Operation.VOID: -1}
        transactions = {
            txn
            for wristband in self._wristbands.cards()
            for txn, _ in self._wristbands.taps(wristband)
            if txn.log == number
        }
        stored = sum(signs.get(txn.named_operation, 0) * txn.amount_minor for txn in transactions)
        return acknowledgement.sum_minor - stored if acknowledgement.sum_minor >= stored else None


def _operation_totals(amounts: dict[int, list[int]]) -> tuple[OperationTotal, ...]:
    return tuple(
        OperationTotal(Operation(operation), len(values), sum(values)) for operation, values in sorted(amounts.items())
    )


def _count_distinct_seqs(spans: Iterable[tuple[int, int]]) -> int:
    """Return the size of the union of these inclusive ranges."""
    total, end = 0, -1
    for first, last in sorted(spans):
        total += max(0, last - max(first, end + 1) + 1)
        end = max(end, last)
    return total
