"""Detects accounts that were reissued to more than one wristband. Online checks report those wristbands as blocked.

The rule is in `mesh.payments.views.wristbands.reissues`. This module supplies its inputs from the ledger.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable

from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.views.wristbands.account import ConflictBranches, WristbandAccount
from mesh.payments.views.wristbands.reissues import find_duplicate_reissues, find_predecessors, record_after_reissue


class ReissueTracker:
    """Tracks the predecessors of each wristband that has an online check."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, checked: Collection[bytes]) -> None:
        self._rows = rows
        self._logs = logs
        self._successors: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """Keyed by replaced wristband."""
        for wristband in rows.prefetch_taps(checked):
            self._trace_predecessors(wristband)

    def successors(self, wristbands: Iterable[bytes]) -> set[bytes]:
        """Return the checked wristbands whose decisions depend on these wristbands' accounts."""
        return {new for old in wristbands if old in self._successors for new in self._successors[old]}

    def duplicates(
        self,
        wristband: bytes,
        account_of: Callable[[bytes], WristbandAccount],
        transactions_of: Callable[[bytes], list[Transaction]],
    ) -> list[ConflictBranches]:
        """Return the double spends of the accounts that were moved both to this wristband and to another."""
        replaces = self._trace_predecessors(wristband)
        if not replaces[wristband]:
            return []
        moves = [tx for old in replaces for tx in transactions_of(old) if tx.operation == MOVED_AWAY]
        after = {
            tx.consumed: record_hash(record_after_reissue(self._logs.tap(tx).about))[:HASH_PREFIX_BYTES] for tx in moves
        }
        return [conflict for _, conflict in find_duplicate_reissues(wristband, account_of, replaces, after)]

    def predecessors(self, wristband: bytes, account_of: Callable[[bytes], WristbandAccount]) -> list[WristbandAccount]:
        """Return the accounts that were moved to this wristband, directly or not."""
        return list(find_predecessors(wristband, account_of, self._trace_predecessors(wristband)))

    def _trace_predecessors(self, wristband: bytes) -> dict[bytes, set[bytes]]:
        """Map this wristband and each predecessor to the wristbands that it replaced, and index the dependency."""
        replaces: dict[bytes, set[bytes]] = {}
        pending = [wristband]
        while pending:
            newer = pending.pop()
            if newer not in replaces:
                reissues = [tx for tx in self._rows.taps(newer) if tx.operation == Operation.REISSUE]
                replaces[newer] = {decode_record(self._logs.tap(tx).about[:RECORD_BYTES]).card for tx in reissues}
                pending += sorted(replaces[newer])
        for old in replaces.keys() - {wristband}:
            self._successors[old].add(wristband)
        return replaces
