"""The logs that the wristband view has opened: their local numbers, and which of their entries are valid."""

from collections.abc import Sequence

from msgspec import Struct

from mesh.core.chain import Genesis, KnownHead
from mesh.payments.entries.tap_validation import LogAuthor, abort_applies, author_of
from mesh.payments.entries.transaction import Transaction, is_premature
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.payouts import EntryPosition
from mesh.payments.views.wristbands.state import WristbandState
from mesh.replication.trust import TrustView


class OpenedLog(Struct):
    log_id: bytes
    author: LogAuthor
    known_heads: tuple[KnownHead, ...]


class OpenedLogs:
    """`shared_numbers` makes several views give each log the same number."""

    def __init__(self, state: WristbandState, trust: TrustView, shared_numbers: dict[bytes, int] | None) -> None:
        self._state, self._trust, self._shared_numbers = state, trust, shared_numbers
        self._next_number = len(state.log_numbers)
        self.numbers: dict[bytes, int] = {}
        self.by_number: dict[int, OpenedLog] = {}

    def add(self, log_id: bytes, genesis: Genesis) -> None:
        number = self._state.log_numbers.get(log_id)
        if number is None:
            shared = self._shared_numbers
            number = self._next_number if shared is None else shared.setdefault(log_id, len(shared))
            self._state.log_numbers[log_id] = number
            self._next_number += 1
        self.numbers[log_id] = number
        self.by_number[number] = OpenedLog(log_id, author_of(genesis.certificate), genesis.known_heads)

    def is_revoked(self, log: int) -> bool:
        return self._trust.is_revoked(self.by_number[log].log_id)

    def is_untrusted(self, entry: Transaction | ReimbursementClaim | EntryPosition) -> bool:
        return not self._trust.counts(self.by_number[entry.log].log_id, entry.seq, entry.entry_id)

    def invalid_ids(self, transactions: Sequence[Transaction], rules: int) -> frozenset[bytes]:
        return frozenset(txn.entry_id for txn in transactions if self.is_untrusted(txn) or self.is_aborted(txn, rules))

    def is_aborted(self, txn: Transaction, rules: int) -> bool:
        return is_premature(txn.operation, rules) or self.has_abort(txn.tap_id, txn)

    def is_claim_valid(self, claim: ReimbursementClaim) -> bool:
        """Return True if the claim is trusted and not aborted. An abort names a claim by its entry id."""
        return not self.is_untrusted(claim) and not self.has_abort(claim.entry_id, claim)

    def has_abort(self, tap_id: bytes, entry: Transaction | ReimbursementClaim) -> bool:
        log = self.by_number[entry.log]
        return any(
            abort_applies(self.by_number[abort.log], abort.seq, log, entry.seq) and not self.is_untrusted(abort)
            for abort in self._state.aborts_by_tap.get(tap_id) or ()
        )
