"""The ledger as a source of double-spend cases, for `tapmesh cases`."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import AbstractContextManager, closing
from pathlib import Path

from gateway.settlement.audit import REBUILD_NEEDED, LedgerOutdated
from gateway.settlement.backups import LedgerFileState, inspect_ledger_file
from gateway.settlement.database import DATABASE_FILE
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.cases import CaseSource


class LedgerCases(SqliteLedger):
    """A read-only ledger that implements `CaseSource`."""

    def __init__(self, path: Path, root: VenueRoot) -> None:
        super().__init__(path, root, read_only=True)
        self._geneses = {log.number: log.genesis for log in self._logs.by_id.values()}

    def disputed_wristbands(self) -> Iterable[bytes]:
        return self._rows.cards_in_conflict(ENTRY_SEQ_MAX)

    def account(self, card: bytes) -> WristbandAccount:
        return self._accounts.account(card)

    def genesis(self, log: int) -> Genesis:
        return self._geneses[log]

    def entries_at(self, log: int, seq: int) -> Iterable[Entry]:
        return (decode_entry(data) for _, data in self._rows.entries(log, seq, seq))


def open_ledger_cases(directory: Path, root: VenueRoot) -> AbstractContextManager[CaseSource] | None:
    """Open the ledger in a settlement service's directory, or return None if it has none yet. The service may run."""
    if inspect_ledger_file(directory / DATABASE_FILE) is LedgerFileState.ABSENT:
        return None
    ledger = LedgerCases(directory / DATABASE_FILE, root)
    if not ledger.is_up_to_date:
        ledger.close()
        raise LedgerOutdated(REBUILD_NEEDED)
    return closing(ledger)
