"""Fold money entries into the wristband view's tables.

Folding a tap takes a few microseconds: it is validated and appended to its wristband's packed transactions. To detect
double spends as they arrive, a substring search finds taps that contradict a stored one, or share its consumed record
or tap id. Their wristbands become *candidates*.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from mesh.core.chain import EntryBatch, Fields
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.payments.entries.aborted_credit import decode_aborted_credit
from mesh.payments.entries.fields import BODY, KIND, SEQ, TIME_MS
from mesh.payments.entries.reimbursement import decode_reimbursement
from mesh.payments.entries.tap_body import TapValues, decode_abort, decode_tap, decode_taps
from mesh.payments.entries.tap_validation import TapRejection, TapValidation, VoidOrReissue, validate_taps
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.views.wristbands.aborted_writes import AbortedWritesView
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.opened_logs import OpenedLog
from mesh.payments.views.wristbands.packed_transactions import (
    PACKED,
    PARENT_OF_READ,
    TAP_ID_AT,
    collides,
    contains_field,
    may_fork,
)
from mesh.payments.views.wristbands.payouts import EntryPosition
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.payments.views.wristbands.state import POSITION, Expiry, WristbandState

_TAP: Final = int(Kind.TAP)
_ABORT: Final = int(Kind.ABORT)
_REIMBURSEMENT: Final = int(Kind.BORNE)
_WRISTBAND_ID: Final = slice(1, 9)  # Of an encoded record.

type TapListener = Callable[[bytes, Sequence[bytes], Sequence[TapValues | None], Sequence[TapValidation]], None]


class WristbandIngest:
    def __init__(
        self,
        state: WristbandState,
        aborted_writes: AbortedWritesView,
        logs: Mapping[int, OpenedLog],
        intern: Callable[[bytes], bytes] | None,
    ) -> None:
        self._state, self._aborted_writes, self._logs, self._intern = state, aborted_writes, logs, intern

    def fold(
        self, number: int, batch: EntryBatch, listener: TapListener | None, *, recheck_tapped: bool
    ) -> list[bytes]:
        """Add a batch of the log with this number. Return the candidates that it affects.

        With `recheck_tapped`, these include every candidate that one of its taps wrote to.
        """
        taps: Sequence[Fields] = batch.fields
        tap_entry_ids: Sequence[bytes] = batch.ids
        has_only_taps = all(fields[KIND] == _TAP for fields in batch.fields)
        if not has_only_taps:
            indexes = [index for index, fields in enumerate(batch.fields) if fields[KIND] == _TAP]
            taps = [batch.fields[index] for index in indexes]
            tap_entry_ids = [batch.ids[index] for index in indexes]
        decoded = decode_taps([fields[BODY] for fields in taps])
        to_check = self._fold_taps(number, taps, tap_entry_ids, decoded, listener)
        if not has_only_taps:
            to_check += self._fold_other_entries(number, batch)
        for card in to_check:
            self._state.candidates[card] = self._state.packed[card]
        if recheck_tapped:
            tapped = (written[_WRISTBAND_ID] for _, _, _, _, written, *_ in filter(None, decoded))
            to_check += [card for card in tapped if card in self._state.candidates]
        return to_check

    def _fold_other_entries(self, number: int, batch: EntryBatch) -> list[bytes]:
        to_check: list[bytes] = []
        for fields, identifier in zip(batch.fields, batch.ids, strict=True):
            if fields[KIND] == _ABORT:
                ref = EntryPosition(number, fields[SEQ], identifier[:HASH_PREFIX_BYTES])
                to_check += self._fold_abort(ref, fields[BODY])
            elif fields[KIND] == Kind.ABORTED_CREDIT:
                ref = EntryPosition(number, fields[SEQ], identifier[:HASH_PREFIX_BYTES])
                with suppress(PeerError):
                    self._state.aborted_credits.edit(decode_aborted_credit(fields[BODY]), dict)[ref] = None
            elif fields[KIND] == Kind.ABORTED_WRITE:
                ref = EntryPosition(number, fields[SEQ], identifier[:HASH_PREFIX_BYTES])
                self._aborted_writes.add(fields[BODY], ref)
            elif fields[KIND] == _REIMBURSEMENT:
                self._fold_reimbursement(number, fields, identifier)
        return to_check

    def _fold_taps(
        self,
        number: int,
        taps: Sequence[Fields],
        ids: Sequence[bytes],
        decoded: Sequence[TapValues | None],
        listener: TapListener | None,
    ) -> list[bytes]:
        to_check: list[bytes] = []
        results = validate_taps(decoded, self._logs[number].author)
        if listener is not None:
            listener(self._logs[number].log_id, ids, decoded, results)
        by_wristband, read, pack = self._state.packed.changed, self._state.packed.get, PACKED.pack
        intern = self._intern
        for fields, identifier, values, result in zip(taps, ids, decoded, results, strict=True):
            if not isinstance(result, tuple):
                if isinstance(result, TapRejection):
                    self._reject(number, fields[SEQ], result)
                else:
                    self._fold_void_or_reissue(result, number, fields, identifier, to_check)
                continue
            assert values is not None, "an undecodable body is rejected as malformed"
            card, consumed = result
            tap_id, operation, amount, witness, written, _ = values
            parent = witness[PARENT_OF_READ]
            packed = pack(
                consumed, tap_id, identifier, number, fields[SEQ], amount, operation, written, parent, fields[TIME_MS]
            )
            stored = by_wristband.get(card) or read(card)
            if stored is None:
                by_wristband[card if intern is None else intern(card)] = packed if intern is None else intern(packed)
            elif consumed in stored or tap_id in stored or may_fork(stored, witness, written):  # With false positives.
                self._add_checked(card, stored, packed, to_check, (witness, written))
            else:
                by_wristband[card] = stored + packed if intern is None else intern(stored + packed)
        if awaited := self._state.awaited_sales:
            for values in decoded:
                if values is not None and values[0] in awaited:
                    to_check += sorted(awaited.pop(values[0]) or ())
        return to_check

    def _fold_void_or_reissue(
        self, result: VoidOrReissue, number: int, fields: Fields, identifier: bytes, to_check: list[bytes]
    ) -> None:
        """Add a void or a reissue. These are rare, so they are kept out of the optimised loop above."""
        tap = decode_tap(fields[BODY])

        def add(card: bytes, consumed: bytes, operation: int) -> None:
            details = (number, fields[SEQ], tap.amount_minor, operation, tap.written, tap.witness[PARENT_OF_READ])
            packed = PACKED.pack(consumed, tap.tap_id, identifier, *details, fields[TIME_MS])
            records = None if operation == MOVED_AWAY else (tap.witness, tap.written)
            self._add_checked(card, self._state.packed.get(card) or b"", packed, to_check, records)

        add(result.card, result.consumed, result.operation)
        if result.voided:
            self._state.voided[identifier[:HASH_PREFIX_BYTES]] = result.voided
            if result.card in self._state.candidates:
                to_check.append(result.card)
            if not contains_field(self._state.packed[result.card], TAP_ID_AT, result.voided):
                self._state.awaited_sales.edit(result.voided, set).add(result.card)
        if result.replaced is not None:
            old, consumed = result.replaced
            add(old, consumed, MOVED_AWAY)
            self._state.replaces.edit(result.card, set).add(old)
            self._state.virtual_records[consumed] = record_hash(record_after_reissue(tap.about))[:HASH_PREFIX_BYTES]

    def _add_checked(
        self, card: bytes, stored: bytes, packed: bytes, to_check: list[bytes], records: tuple[bytes, bytes] | None
    ) -> None:
        """Store a transaction unless it is already stored, and queue its wristband if it may be in a conflict.

        `records` are those read and written. They are None for the old wristband of a reissue, which conflicts with any
        later tap, however many writes are missing in between.
        """
        if not contains_field(stored, 0, packed):
            self._state.packed[card] = stored + packed
        if records is None or collides(stored, packed) or may_fork(stored, *records):
            to_check.append(card)

    def _fold_abort(self, ref: EntryPosition, body: bytes) -> list[bytes]:
        """Add an abort. Return the candidates with its tap, which may have shadowed a duplicate that is now valid."""
        try:
            abort = decode_abort(body)
        except PeerError:
            self._reject(ref.log, ref.seq, TapRejection.MALFORMED)
            return []
        # A dict as an ordered set: a device that aborts one tap id repeatedly must not make folding quadratic.
        self._state.aborts_by_tap.edit(abort.tap_id, dict)[ref] = None
        self._state.aborts_by_record.edit(abort.written_hash[:HASH_PREFIX_BYTES], dict)[ref] = None
        self._state.adjustments += 1
        return sorted(card for card, packed in self._state.candidates.items() if abort.tap_id in packed)

    def _fold_reimbursement(self, number: int, fields: Fields, identifier: bytes) -> None:
        try:
            body = decode_reimbursement(fields[BODY])
        except PeerError:
            self._reject(number, fields[SEQ], TapRejection.MALFORMED)
            return
        if Operation.REISSUE not in self._logs[number].author.operations:  # Only tills may reimburse.
            self._reject(number, fields[SEQ], TapRejection.ROLE)
            return
        entry_id = identifier[:HASH_PREFIX_BYTES]
        claim = ReimbursementClaim(body.consumed, body.tap_id, body.amount_minor, entry_id, number, fields[SEQ])
        self.add_claim(body.card, claim)

    def add_claim(self, card: bytes, claim: ReimbursementClaim) -> None:
        self._state.claims.edit(card, dict)[claim] = None
        self._state.adjustments += 1

    def add_expiry(self, card: bytes, expiry: Expiry) -> None:
        if expiry not in (expiries := self._state.expiries.edit(card, list)):
            expiries.append(expiry)
        self._state.adjustments += 1

    def _reject(self, number: int, seq: int, reason: TapRejection) -> None:
        """Record a rejection. If a fork has two entries at this seq, the reason kept is independent of their order."""
        position = POSITION.pack(number, seq)
        known = self._state.rejected.get(position) or reason
        self._state.rejected[position] = min(known, reason, key=lambda rejection: rejection.name)
