"""A ledger as a `mesh.views.wristbands.cases.CaseSource`. No I/O."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.views.wristbands.account import WristbandAccount


class LedgerCases:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts) -> None:
        self._rows, self._accounts = rows, accounts
        self.root, self.document = logs.root, logs.document.document
        self._geneses = {log.number: log.genesis for log in logs.by_id.values()}

    def disputed_wristbands(self) -> Iterable[bytes]:
        return self._rows.prefetch_taps(self._accounts.disputed())

    def wristbands(self) -> Iterable[bytes]:
        return {card for log in self._geneses for card in self._rows.cards_of_log(log, 0)}

    def account(self, card: bytes) -> WristbandAccount:
        return self._accounts.account(card)

    def has_gaps(self, card: bytes) -> bool:
        return self._accounts.history(card)[1].has_holes

    def genesis(self, log: int) -> Genesis:
        return self._geneses[log]

    def entries_at(self, log: int, seq: int) -> Iterable[Entry]:
        return (decode_entry(data) for _, data in self._rows.entries(log, seq, seq))
