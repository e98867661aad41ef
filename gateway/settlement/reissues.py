"""Accounts that were moved to more than one new wristband: a question about one of these is answered HELD.

The rule is the readers' (`mesh.views.wristbands.reissues`). Here is only where its facts come from, and which answers
rest
on the accounts of older wristbands.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable

from gateway.settlement.logs import LedgerLogs
from gateway.settlement.rows import LedgerRows
from mesh.core.kinds import Operation
from mesh.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.reissues import find_duplicate_reissues, record_after_reissue


class ReissueTracker:
    """Which wristbands that were asked about took over which others' accounts."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, asked_about: Collection[bytes]) -> None:
        self._rows = rows
        self._logs = logs
        self._heirs: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """By older wristband."""
        for card in asked_about:
            self._trace_predecessors(card)

    def successors(self, cards: Iterable[bytes]) -> set[bytes]:
        """Wristbands that were asked about and whose answer rests on these accounts too."""
        return {heir for card in cards if card in self._heirs for heir in self._heirs[card]}

    def is_reissued_twice(
        self,
        card: bytes,
        account_of: Callable[[bytes], WristbandAccount],
        facts_of: Callable[[bytes], list[Transaction]],
    ) -> bool:
        """Whether an account that came to this card went elsewhere too."""
        replaces = self._trace_predecessors(card)
        if not replaces[card]:
            return False
        moves = [fact for old in replaces for fact in facts_of(old) if fact.operation == MOVED_AWAY]
        after = {
            fact.consumed: record_hash(record_after_reissue(self._logs.tap(fact).about))[:HASH_PREFIX_BYTES]
            for fact in moves
        }
        return bool(find_duplicate_reissues(card, account_of, replaces, after))

    def _trace_predecessors(self, card: bytes) -> dict[bytes, set[bytes]]:
        """The wristbands that each one replaced, from this one back."""
        replaces: dict[bytes, set[bytes]] = {}
        pending = [card]
        while pending:
            newer = pending.pop()
            if newer not in replaces:
                reissues = [fact for fact in self._rows.taps(newer) if fact.operation == Operation.REISSUE]
                replaces[newer] = {decode_record(self._logs.tap(fact).about[:RECORD_BYTES]).card for fact in reissues}
                pending += sorted(replaces[newer])
        for old in replaces.keys() - {card}:
            self._heirs[old].add(card)
        return replaces
