"""Answers requests from a live ledger without holding a snapshot open.

Loading the ledger's index of logs takes far longer than a request may, so one index serves many requests, each in a
short transaction of its own. Logs only grow. Ignoring the taps beyond the index's heads therefore gives every request
the ledger exactly as it was when the index was loaded.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, cast

from gateway.guest_page.ledger_source import LedgerSource
from gateway.guest_page.statement import GuestLedger, Statement
from gateway.settlement.accounting.rows import GenerationRow, LedgerRows, LedgerUnavailable
from mesh.core.certificate import VenueRoot
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.views.config.document import VenueConfig


class _RowsUpToHeads:
    """A `LedgerRows` that delegates to the current transaction, and hides taps beyond `last_seqs`."""

    def __init__(self, current: LedgerRows) -> None:
        self.current = current
        self.last_seqs: Mapping[int, int] | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.current, name)

    def taps(self, card: bytes) -> list[Transaction]:
        taps, last_seqs = self.current.taps(card), self.last_seqs
        return taps if last_seqs is None else [tx for tx in taps if tx.seq <= last_seqs.get(tx.log, -1)]


@dataclass(frozen=True, slots=True)
class LedgerState:
    """What applies to all wristbands. The fields are those of :class:`GuestLedger`."""

    config: VenueConfig | None
    is_complete: bool
    newest_ms: int


@dataclass(frozen=True, slots=True)
class _Index:
    ledger: GuestLedger
    rows: _RowsUpToHeads
    version: object
    state: LedgerState


class LedgerReader:
    """One thread may call :meth:`refresh` while another calls the other methods. All raise as `LedgerSource` does."""

    def __init__(self, open_source: Callable[[], LedgerSource], root: VenueRoot) -> None:
        self._root = root
        self._for_requests, self._for_refresh = open_source(), open_source()
        with self._for_refresh.snapshot() as snapshot:
            self._index = self._load(snapshot.rows)

    @property
    def state(self) -> LedgerState:
        return self._index.state

    def refresh(self) -> None:
        """Load the index again if the ledger has changed."""
        with self._for_refresh.snapshot() as snapshot:
            if _version(snapshot.rows) != self._index.version:
                self._index = self._load(snapshot.rows)

    def find_wristbands(self, prefix: str) -> list[bytes]:
        """Return the ids that begin with these hexadecimal digits, and have taps."""
        first, last = (bytes.fromhex(prefix.ljust(2 * WRISTBAND_ID_BYTES, digit)) for digit in "0f")
        with self._for_requests.snapshot() as snapshot:
            return snapshot.wristbands_between(first, last)

    def look_up(self, wristbands: Iterable[bytes]) -> tuple[Statement | None, LedgerState]:
        """Return the statement of the first wristband that has one, and the state of the ledger that it is from."""
        index = self._index
        with self._for_requests.snapshot() as snapshot:
            if snapshot.rows.epoch != index.ledger.epoch:
                raise LedgerUnavailable("the ledger was restored, and is being loaded again")
            index.rows.current = snapshot.rows
            return next(filter(None, map(index.ledger.statement, wristbands)), None), index.state

    def close(self) -> None:
        self._for_requests.close()
        self._for_refresh.close()

    def _load(self, current: LedgerRows) -> _Index:
        rows = _RowsUpToHeads(current)
        ledger = GuestLedger(cast(LedgerRows, rows), self._root)
        rows.last_seqs = ledger.last_seqs
        state = LedgerState(ledger.config, ledger.is_complete, ledger.newest_ms)
        return _Index(ledger, rows, _version(current), state)


def _version(rows: LedgerRows) -> object:
    """Return a value that changes with every upload, rebuild and restore."""
    return rows.epoch, rows.held(GenerationRow)
