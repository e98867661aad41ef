"""The ledger's storage interface and row types. Implementations contain no business rules.

Small tables are loaded once with :meth:`LedgerRows.held` and written through with :meth:`LedgerRows.keep`. Entries and
taps are queried per log or wristband. Postings derive from the entries, and are stored only for speed.

`log` is the ledger's number for a log, and `card` a wristband id. Taps and postings use 16-byte prefixes of entry ids
and record hashes.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Final, NamedTuple, Protocol

from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import AbortRow, Account, PostingLines
from mesh.core.codec import encode
from mesh.core.entry import entry_id
from mesh.errors import StorageError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.stock import StockKey
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.lists.stock import StockMovement
from mesh.payments.views.wristbands.account import ConflictBranches, ReimbursementClaim


class LedgerDamaged(StorageError):
    """The file is not a tapmesh ledger, or is corrupt."""


class LedgerUnavailable(StorageError):
    """The ledger's database cannot be used now, or another process writes it. Load the ledger again to continue."""


def require_unchanged(data: bytes, id_prefix: bytes, remedy: str) -> None:
    """Raise :class:`LedgerDamaged` unless a stored entry still has its id. Call it before passing the entry on."""
    if not entry_id(data).startswith(id_prefix):
        raise LedgerDamaged(f"the ledger's copy of entry {id_prefix.hex()} is damaged: {remedy}")


class LogRow(NamedTuple):
    """A log, keyed by `number`. Entries from seq `contested_from` on are untrusted."""

    number: int
    log_id: bytes
    genesis: bytes
    contested_from: int | None
    entries: int
    changed: int


class LogSizeRow(NamedTuple):
    """The cached size of a log, by `log`. Valid while the log has this many `entries`."""

    log: int
    entries: int
    size_bytes: int


class HeadRow(NamedTuple):
    """A head, keyed by `log` and `branch`."""

    log: int
    branch: int
    seq: int
    id: bytes
    sum_minor: int
    verified_up_to: int


class RevocationRow(NamedTuple):
    """A revocation signed by the venue's root key."""

    body: bytes


class ForkedRow(NamedTuple):
    """A proven fork of a log that has not arrived, keyed by `log_id`."""

    log_id: bytes
    from_seq: int


class RefusedForkRow(NamedTuple):
    """The proof of a fork whose branch was refused, keyed by `log`."""

    log: int
    proof: bytes


class ClaimRow(NamedTuple):
    """A till's reimbursement claim for a wristband."""

    card: bytes
    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int

    @classmethod
    def from_claim(cls, wristband: bytes, claim: ReimbursementClaim) -> ClaimRow:
        return cls(
            card=wristband,
            consumed=claim.consumed,
            tap_id=claim.tap_id,
            amount_minor=claim.amount_minor,
            entry_id=claim.entry_id,
            log=claim.log,
            seq=claim.seq,
        )

    def to_claim(self) -> ReimbursementClaim:
        return ReimbursementClaim(
            consumed=self.consumed,
            tap_id=self.tap_id,
            amount_minor=self.amount_minor,
            entry_id=self.entry_id,
            log=self.log,
            seq=self.seq,
        )


class GenerationRow(NamedTuple):
    """The posting generation and the last log change posted under it. The table `rules` has at most one such row."""

    number: int
    changed: int


class OrderRow(NamedTuple):
    """An online shop order and its result, keyed by `id`. Orders cannot be rebuilt from entries."""

    place: int
    """The position in arrival order."""
    id: str
    state: int
    """A :class:`gateway.settlement.accounting.stock.ShopOrderState`."""
    bar: str
    product: int
    name: str
    """The product name as the shop spelled it."""
    quantity: int
    still: int
    """The stock remaining after this order."""


class QuarantineRow(NamedTuple):
    """The reason that a stored entry is invalid."""

    log: int
    seq: int
    id: bytes
    reason: str


type CachedRow = (
    LogRow
    | LogSizeRow
    | HeadRow
    | RevocationRow
    | ForkedRow
    | RefusedForkRow
    | AbortRow
    | ClaimRow
    | CheckRow
    | GenerationRow
    | OrderRow
)
type WritableRow = (
    LogRow
    | LogSizeRow
    | HeadRow
    | RevocationRow
    | ForkedRow
    | RefusedForkRow
    | AbortRow
    | ClaimRow
    | CheckRow
    | GenerationRow
    | OrderRow
    | QuarantineRow
)
SUMMED_ACCOUNTS: Final = (Account.CARD_LIABILITY, Account.VENUE_SALES, Account.TOP_UP_CASH, Account.MOVED)
"""The accounts that valid taps post to."""


type WristbandSums = tuple[bytes, list[int], bytes | None]
"""(wristband id, balances of `SUMMED_ACCOUNTS`, tap fingerprints). Zeros and None for a wristband stored as lines."""
type EntryRange = tuple[int, int, int]
"""(log, first seq, last seq)."""
DERIVED_TABLES: Final = ("abort", "claim", "line", "sums", "conflict", "taken")
"""The SQL tables that a rebuild fills again, besides `tap`."""


def conflict_rows(wristband: bytes, conflicts: Sequence[ConflictBranches]) -> list[tuple[bytes, bytes, int, bytes]]:
    """Return a wristband's rows of the SQL table `conflict`."""
    return [
        (
            wristband,
            conflict.consumed,
            conflict.at_risk_minor,
            encode([[tx.log, tx.seq, int(tx.named_operation), tx.amount_minor] for tx in conflict.facts]),
        )
        for conflict in conflicts
    ]


class NoPrefetch:
    """The prefetching methods of :class:`LedgerRows` for a local store, whose queries are cheap."""

    def prefetch_entries(self, ranges: Iterable[EntryRange]) -> None:
        pass

    def prefetch_ids(self, ranges: Iterable[EntryRange]) -> None:
        pass

    def prefetch_taps(self, cards: Iterable[bytes]) -> Iterable[bytes]:
        return cards

    def prefetch_taken(self, keys: Iterable[StockKey]) -> Iterable[StockKey]:
        return keys


class LedgerRows(Protocol):
    """The storage of one ledger. Not thread-safe. Writes require an open transaction."""

    epoch: bytes
    """A random 16-byte id that changes when the ledger is restored."""

    def begin_epoch(self) -> None:
        """Replace `epoch` with a random one, in a transaction of its own."""
        ...

    def transaction(self) -> AbstractContextManager[None]:
        """Commit the block atomically and durably, or raise `StorageError`, after which the ledger is unusable."""
        ...

    def held[Row: CachedRow](self, kind: type[Row]) -> list[Row]:
        """Return all rows of one type. Logs and heads are sorted by number."""
        ...

    def logs_changed_from(self, changed: int) -> list[LogRow]:
        """Return the logs whose change number is at least `changed`, sorted by it."""
        ...

    def keep(self, row: WritableRow) -> None:
        """Insert a row, replacing any row with the same key."""
        ...

    # -- Prefetching: hints that save round trips to a remote store, and never change a result ---------------------

    def prefetch_entries(self, ranges: Iterable[EntryRange]) -> None:
        """Announce calls of :meth:`entries` within these ranges, which must fit in memory. Replaces earlier ranges."""
        ...

    def prefetch_ids(self, ranges: Iterable[EntryRange]) -> None:
        """Like :meth:`prefetch_entries`, for :meth:`ids`."""
        ...

    def prefetch_taps(self, cards: Iterable[bytes]) -> Iterable[bytes]:
        """Yield these wristbands to a loop that reads the :meth:`taps` of each, and perhaps their entries."""
        ...

    def prefetch_taken(self, keys: Iterable[StockKey]) -> Iterable[StockKey]:
        """Yield these (bar, product) pairs to a loop that calls :meth:`taken` for each."""
        ...

    # -- Entries and taps ------------------------------------------------------------------------------------------

    def add_entries(self, log: int, first_seq: int, ids: Sequence[bytes], entries: Sequence[bytes]) -> None: ...

    def entries(self, log: int, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> list[tuple[bytes, bytes]]:
        """Return (id, entry) pairs of all branches in the inclusive range, sorted by seq and id."""
        ...

    def ids(self, log: int, first_seq: int, last_seq: int) -> set[bytes]: ...

    def set_aside(self, log: int) -> list[QuarantineRow]:
        """Return a log's quarantined entries, sorted by seq, id and reason."""
        ...

    def add_taps(self, taps: Iterable[tuple[bytes, Transaction]]) -> None:
        """Store (wristband id, transaction) pairs."""
        ...

    def taps(self, card: bytes) -> list[Transaction]:
        """Return a wristband's transactions, with `author` and `voided` left empty."""
        ...

    def cards_of_log(self, log: int, first_seq: int) -> Collection[bytes]:
        """Return the wristbands that a log has taps for, from `first_seq` on."""
        ...

    def cards_of_tap(self, log: int, tap_id: bytes) -> Collection[bytes]: ...

    def cards_with_label(self, label: bytes) -> Collection[bytes]:
        """Return the wristbands with a tap whose id begins with these bytes. This scans all taps."""
        ...

    def cards_of_taps(self, taps: Collection[tuple[int, bytes]]) -> Collection[bytes]:
        """Return the wristbands of all these (log, tap id) pairs."""
        ...

    # -- Postings --------------------------------------------------------------------------------------------------

    def sums(self, cards: Iterable[bytes]) -> Iterable[WristbandSums]:
        """Return the running sums of these wristbands, omitting unknown ones."""
        ...

    def write_sums(self, sums: Iterable[WristbandSums]) -> None: ...

    def write_books(self, sums: WristbandSums, lines: PostingLines, conflicts: Sequence[ConflictBranches]) -> None:
        """Replace a wristband's sums, posting lines and double spends."""
        ...

    def forget_books(self, kept_reason: str) -> None:
        """Delete taps, postings, claims, aborts, stock movements, and quarantine rows not for `kept_reason`."""
        ...

    def add_taken(self, taken: Iterable[StockMovement]) -> None:
        """Store stock movements. Among duplicates of (bar, product, nonce) the smallest wins, in any arrival order."""
        ...

    def taken(self, bar: str, product: int) -> list[StockMovement]:
        """Return a product's stock movements at a bar, in any order."""
        ...

    # -- Sums and lists --------------------------------------------------------------------------------------------

    def count(self) -> tuple[int, int, int]:
        """Return the numbers of entries, taps, and wristbands with taps."""
        ...

    def count_taps(self) -> tuple[int, int]:
        """Return the last two numbers of :meth:`count`, without scanning the entries."""
        ...

    def balances(self) -> dict[Account, int]:
        """Return the totals of all sums and lines. Unused accounts may be omitted."""
        ...

    def debtors(self) -> list[tuple[bytes, int]]:
        """Return (wristband id, overdraft) for each overdrawn wristband."""
        ...

    def creditors(self, limit: int) -> list[tuple[bytes, int]]:
        """Return (wristband id, balance) for positive balances, largest first, then by id."""
        ...

    def posted(self, account: Account, operations: Collection[int]) -> list[tuple[int, int, int]]:
        """Return (log, operation, amount) subtotals of `account`.

        Wristbands stored as lines contribute those lines. The others contribute their taps with these `operations`.
        """
        ...

    def posted_cards(self) -> Collection[bytes]:
        """Return all wristbands, without reading their taps."""
        ...

    def irregular_cards(self) -> list[bytes]:
        """Return the wristbands that are stored as lines. Every tap of the others is posted as it was signed."""
        ...

    def cards_in_conflict(self, limit: int) -> list[bytes]: ...

    def unexplained_cards(self, but_for_record: bytes, but_for_operation: int, limit: int) -> list[bytes]:
        """Return wristbands, sorted, with a consumed record that no tap wrote, ignoring one record and operation."""
        ...
