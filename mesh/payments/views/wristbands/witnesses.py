"""Collect the wristband records that were seen without a trusted entry, and establish who wrote them."""

from collections.abc import Callable, Collection, Iterable
from enum import IntEnum
from typing import NamedTuple, Protocol

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import PACKED_VERSION, record_hash
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.replication.trust import TrustView


class Wristbands(Protocol):
    """The queries of `WristbandsView` that the ledger can answer too."""

    @property
    def trust(self) -> TrustView: ...
    @property
    def rules(self) -> Callable[[], int]: ...
    def replaced_by_reissue(self, card: bytes) -> frozenset[bytes]: ...
    def time_ms(self, card: bytes, txn: Transaction) -> int: ...
    def account(self, card: bytes) -> WristbandAccount: ...
    def own_account(self, card: bytes) -> WristbandAccount: ...
    def virtual_record(self, reissue: Transaction) -> bytes: ...
    def predecessors(self, card: bytes) -> list[WristbandAccount]: ...
    def taps(self, card: bytes) -> list[tuple[Transaction, bytes]]: ...
    def trusted_records(self, card: bytes) -> set[bytes]: ...
    def seen_records(self, card: bytes) -> list[bytes]: ...
    def given_up_by(self, written: bytes) -> Collection[bytes]: ...
    def aborted_writes(self, card: bytes) -> list[AbortedWrite]: ...
    def is_tap_aborted(self, tap_id: bytes) -> bool: ...
    def log_id(self, txn: Transaction) -> bytes: ...


class WriterProof(IntEnum):
    """The evidence for a record's writer, weakest first."""

    NONE = 0
    """The signature is absent or invalid."""
    REISSUE = 1
    """A till named the record in a reissue, which contains no signature or MAC of it."""
    MAC = 2
    """Any device with the wristband key could have made the record."""
    SIGNATURE = 3


class WitnessedRecord(Struct, frozen=True):
    """A record read from a wristband, with its signature or MAC. `log_key` is None unless a trusted device signed it.

    A bare 42-byte record is allowed. Without a `log_key`, a record can only reduce a reissue.
    """

    sealed: bytes
    log_key: bytes | None
    proof: WriterProof = WriterProof.NONE
    writers: tuple[DeviceCertificate, ...] = ()
    """The signer, even if it is revoked. Otherwise every reader or till that matches the record's short key id."""
    tap: Transaction | None = None
    """The tap that read the record or the reissue that replaced it; None if a device only saw it."""
    inferred_hash: bytes = b""
    """The real record's hash prefix, if `sealed` is only inferred from the next write. Its writer is then unknown."""


class WristbandSource(NamedTuple):
    """What a device or the ledger knows about wristbands."""

    cards: Wristbands
    devices: DevicesView
    load_tap: Callable[[Transaction], TapBody | None] = lambda txn: None
    """Returns None if the entry is not stored."""

    def witnesses(self, card: bytes, seen: Iterable[bytes] = ()) -> list[WitnessedRecord]:
        """Return the records without a trusted entry that any tap consumed, those that tills logged, and `seen`."""
        taps = {txn: tap for txn in witnessing_taps(self.cards, card) if (tap := self.load_tap(txn)) is not None}
        virtual = {record_after_reissue(tap.about) for txn, tap in taps.items() if txn.operation == MOVED_AWAY}
        records = {txn: tap.about if txn.operation == MOVED_AWAY else tap.witness for txn, tap in taps.items()}
        consumed = [self.verify(record, txn) for txn, record in records.items() if record not in virtual]
        return [*consumed, *map(self.verify, (*self.cards.seen_records(card), *seen))]

    def verify(self, sealed: bytes, tap: Transaction | None = None) -> WitnessedRecord:
        if (signer := self.devices.sealer(sealed)) is not None:
            log_key = None if signer.serial in self.cards.trust.revocations else signer.log_key
            return WitnessedRecord(sealed, log_key, WriterProof.SIGNATURE, (signer,), tap)
        if tap is not None and tap.operation == MOVED_AWAY:
            proof = WriterProof.REISSUE
        else:
            proof = WriterProof.MAC if sealed[0] == PACKED_VERSION else WriterProof.NONE
        return WitnessedRecord(sealed, None, proof, self.devices.named_in(sealed), tap)


def witnessing_taps(cards: Wristbands, card: bytes) -> list[Transaction]:
    """Return the transactions whose entries :meth:`WristbandSource.witnesses` loads. Most wristbands have none."""
    known = {BLANK, *(record_hash(record)[:HASH_PREFIX_BYTES] for record in cards.trusted_records(card))}
    taps = (txn for txn, _ in cards.taps(card) if txn.consumed not in known or txn.operation == MOVED_AWAY)
    return sorted(taps, key=lambda txn: txn.entry_id)
