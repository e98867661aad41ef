"""What the ledger's rules ask of the place where its rows are, as a Protocol. Whoever implements it decides nothing.

Of some rows the ledger has all in memory: it reads them once, with :meth:`LedgerRows.held`, and writes each that is new
or
changed with :meth:`LedgerRows.keep`. Entries and taps are many, so it asks for those of one log or of one wristband.
Books
follow from the entries, and are kept so that nobody has to wait for them.

Logs have numbers here. Ids of entries, hashes and postings are the first 16 bytes, but where an entry stands by its id.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Final, NamedTuple, Protocol, TypeAlias, TypeVar

from gateway.settlement.authorisation import CheckRow
from gateway.settlement.ledger import AbortRow, Account, PostingLines
from mesh.entries.transaction import Transaction
from mesh.errors import StorageError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.lists.stock import StockMovement
from mesh.views.wristbands.account import ConflictBranches


class LedgerDamaged(StorageError):
    """The file is not a ledger of ours, or its contents do not hold together."""


class LogRow(NamedTuple):
    """One log, by `number`."""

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
    """One head of a log, by `log` and `branch`."""

    log: int
    branch: int
    seq: int
    id: bytes
    sum_minor: int
    verified_up_to: int


class RevocationRow(NamedTuple):
    """A statement of the authority."""

    body: bytes


class ForkedRow(NamedTuple):
    """Where a log forked that is not held yet, by `log_id`."""

    log_id: bytes
    from_seq: int


class RefusedForkRow(NamedTuple):
    """The proof of a fork whose branch is not among the entries, by `log`."""

    log: int
    proof: bytes


class ClaimRow(NamedTuple):
    """What a till says that the venue bears: a card, and the fields of
    :class:`mesh.views.wristbands.reimbursements.ReimbursementClaim`."""

    card: bytes
    consumed: bytes
    tap_id: bytes
    amount_minor: int
    entry_id: bytes
    log: int
    seq: int


class RulesRow(NamedTuple):
    """By which rules the books were made, and up to which change of the logs. There is one such row, or none."""

    number: int
    changed: int


class OrderRow(NamedTuple):
    """An order of the online shop, by `id`, with what was answered. It follows from no entry."""

    place: int
    """In the order in which the orders came."""
    id: str
    state: int
    """An :class:`gateway.settlement.stock.ShopOrderState`."""
    bar: str
    product: int
    name: str
    """The product's, as the shop wrote it."""
    quantity: int
    still: int
    """What was left behind it."""


class QuarantineRow(NamedTuple):
    """An entry that is not in order, and why."""

    log: int
    seq: int
    id: bytes
    reason: str


CachedRow = TypeVar(
    "CachedRow",
    LogRow,
    LogSizeRow,
    HeadRow,
    RevocationRow,
    ForkedRow,
    RefusedForkRow,
    AbortRow,
    ClaimRow,
    CheckRow,
    RulesRow,
    OrderRow,
)
WritableRow: TypeAlias = (
    LogRow
    | LogSizeRow
    | HeadRow
    | RevocationRow
    | ForkedRow
    | RefusedForkRow
    | AbortRow
    | ClaimRow
    | CheckRow
    | RulesRow
    | OrderRow
    | QuarantineRow
)
SUMMED_ACCOUNTS: Final = (Account.CARD_LIABILITY, Account.VENUE_SALES, Account.TOP_UP_CASH, Account.MOVED)
"""The accounts that taps touch which all count."""


WristbandSums: TypeAlias = tuple[bytes, list[int], bytes | None]
"""The books of a card of which every tap counts: the card, an amount for each account in :data:`SUMMED_ACCOUNTS`, and
the marks
of its taps (:func:`gateway.settlement.ledger.tap_fingerprint`). Any other card has lines, amounts of 0, and no
marks."""


class LedgerRows(Protocol):
    """The rows of one ledger. Not for two threads at once; writes belong into a transaction."""

    epoch: bytes
    """16 bytes that name this life of the ledger."""

    def transaction(self) -> AbstractContextManager[None]:
        """All that is written inside is durable together at its end, or StorageError is raised and the process ends."""
        ...

    def held(self, kind: type[CachedRow]) -> list[CachedRow]:
        """All rows of this kind, logs and heads by their numbers."""
        ...

    def keep(self, row: WritableRow) -> None:
        """Write one row, in the place of an older one about the same thing."""
        ...

    # -- Entries and taps ------------------------------------------------------------------------------------------

    def add_entries(self, log: int, first_seq: int, ids: Sequence[bytes], entries: Sequence[bytes]) -> None: ...

    def entries(self, log: int, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> list[tuple[bytes, bytes]]:
        """(id, entry) of all branches, by seq and id."""
        ...

    def ids(self, log: int, first_seq: int, last_seq: int) -> set[bytes]: ...

    def set_aside(self, log: int) -> list[QuarantineRow]:
        """In order of seq, id and reason."""
        ...

    def add_taps(self, taps: Iterable[tuple[bytes, Transaction]]) -> None:
        """Each with its card."""
        ...

    def taps(self, card: bytes) -> list[Transaction]:
        """Without what the fact's log and entry say of it: `author` and `voided` are empty."""
        ...

    def cards_of_log(self, log: int, first_seq: int) -> Collection[bytes]:
        """The cards of the taps from this seq on."""
        ...

    def cards_of_tap(self, log: int, tap_id: bytes) -> Collection[bytes]: ...

    # -- Books -----------------------------------------------------------------------------------------------------

    def sums(self, cards: Iterable[bytes]) -> Iterable[WristbandSums]:
        """Of those cards that have any."""
        ...

    def write_sums(self, sums: Iterable[WristbandSums]) -> None: ...

    def write_books(self, sums: WristbandSums, lines: PostingLines, conflicts: Sequence[ConflictBranches]) -> None:
        """All that is booked of one card, in the place of what was."""
        ...

    def forget_books(self, kept_reason: str) -> None:
        """Delete taps, books, claims, aborts, what was taken from stocks, and what was set aside for another reason
        than this one."""
        ...

    def add_taken(self, taken: Iterable[StockMovement]) -> None:
        """One row for each bar, product and nonce: of several the least one stays, whichever came first."""
        ...

    def taken(self, bar: str, product: int) -> list[StockMovement]:
        """All that receipts took from one stock, in any order."""
        ...

    # -- Sums and lists --------------------------------------------------------------------------------------------

    def count(self) -> tuple[int, int, int]:
        """Entries, taps, and cards that have taps."""
        ...

    def balances(self) -> dict[Account, int]:
        """Sums and lines of all cards together; accounts of which there are none may be missing."""
        ...

    def debtors(self) -> list[tuple[bytes, int]]:
        """Cards with more debits than credits on their own account, and how much more."""
        ...

    def creditors(self, limit: int) -> list[tuple[bytes, int]]:
        """Cards with something left on their own account, and how much: most first, then by card."""
        ...

    def posted(self, account: Account, operations: Collection[int]) -> list[tuple[int, int, int]]:
        """(log, operation, amount) of taps booked to `account`, summed: by the lines of cards that have lines, and by
        the taps with these operations of all others."""
        ...

    def cards_in_conflict(self, limit: int) -> list[bytes]: ...

    def unexplained_cards(self, but_for_record: bytes, but_for_operation: int, limit: int) -> list[bytes]:
        """Cards of which a tap consumed a record that no tap of theirs wrote, other than this record and operation."""
        ...
