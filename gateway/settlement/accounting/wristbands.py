"""A ledger as `mesh.payments.views.wristbands.witnesses.Wristbands`, for the rules that it shares with devices."""

from collections.abc import Callable
from functools import cache

from gateway.settlement.accounting import ledger
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.entry import decode_entry
from mesh.core.kinds import Operation
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.carry import carry_over
from mesh.payments.views.wristbands.reissues import record_after_reissue


class LedgerWristbands:
    """Valid until the ledger changes. `own_history` returns transactions and postings without amounts carried over."""

    def __init__(
        self,
        rows: LedgerRows,
        logs: LedgerLogs,
        ingest: LedgerIngest,
        own_history: Callable[[bytes], tuple[list[Transaction], ledger.WristbandPostings]],
    ) -> None:
        self._rows, self._logs, self._ingest, self.trust = rows, logs, ingest, logs.trust
        self._history, self.load_tap = cache(own_history), cache(logs.tap)
        self.rules = logs.rules_version

    def account(self, card: bytes) -> WristbandAccount:
        return carry_over(self, card)

    def own_account(self, card: bytes) -> WristbandAccount:
        return self._history(card)[1].account

    def virtual_record(self, reissue: Transaction) -> bytes:
        return record_hash(record_after_reissue(self.load_tap(reissue).about))[:HASH_PREFIX_BYTES]

    def predecessors(self, card: bytes) -> list[WristbandAccount]:
        if all(tx.operation != Operation.REISSUE for tx in self.account(card).counted):
            return []
        return ReissueTracker(self._rows, self._logs, ()).predecessors(card, self.account)

    def replaced_by_reissue(self, card: bytes) -> frozenset[bytes]:
        reissues = (tx for tx in self._history(card)[0] if tx.operation == Operation.REISSUE)
        return frozenset(decode_record(self.load_tap(tx).about).card for tx in reissues)

    def time_ms(self, card: bytes, txn: Transaction) -> int:
        stored = self._rows.entries(txn.log, txn.seq, txn.seq)
        return next(decode_entry(data).time_ms for entry_id, data in stored if entry_id.startswith(txn.entry_id))

    def taps(self, card: bytes) -> list[tuple[Transaction, bytes]]:
        return [(tx, self.load_tap(tx).written[:RECORD_BYTES]) for tx in self._history(card)[0]]

    def trusted_records(self, card: bytes) -> set[bytes]:
        return {
            written
            for tx, written in self.taps(card)
            if tx.operation != MOVED_AWAY and not self._logs.contexts[tx.log].is_contested(tx.seq, tx.entry_id)
        }

    def seen_records(self, card: bytes) -> list[bytes]:
        return self._ingest.sightings.records(card)

    def given_up_by(self, written: bytes) -> set[bytes]:
        return ledger.aborted_by(written, self._logs.contexts, self._ingest.aborts)

    def aborted_writes(self, card: bytes) -> list[AbortedWrite]:
        return self._ingest.aborted_writes.of(card)

    def is_tap_aborted(self, tap_id: bytes) -> bool:
        return ledger.is_tap_aborted(tap_id, self._logs.contexts, self._ingest.aborts)

    def log_id(self, txn: Transaction) -> bytes:
        return self._logs.by_number[txn.log].log_id
