"""In-memory ledger storage. Comparing it with SQLite shows that neither contains business rules."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from gateway.settlement.accounting import rows
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import AbortRow, Account, PostingLines
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.lists.stock import StockMovement
from mesh.payments.views.wristbands.account import ConflictBranches

KEY_FIELDS = {
    rows.LogRow: 1,
    rows.LogSizeRow: 1,
    rows.HeadRow: 2,
    rows.ForkedRow: 1,
    rows.RefusedForkRow: 1,
    CheckRow: 2,
    rows.GenerationRow: 0,
}
"""The number of leading fields that form a row's key. Other row types are keyed by all their fields."""


class MemoryRows(rows.NoPrefetch):
    """Implements :class:`gateway.settlement.accounting.rows.LedgerRows`."""

    def __init__(self) -> None:
        self.epoch = b"in memory only.."
        self._tables: defaultdict[type, dict[tuple[Any, ...], Any]] = defaultdict(dict)
        self._entries: defaultdict[int, dict[tuple[int, bytes], bytes]] = defaultdict(dict)
        self._taps: list[tuple[bytes, Transaction]] = []
        self._taken: dict[tuple[str, int, bytes], StockMovement] = {}
        self._postings: dict[bytes, tuple[rows.WristbandSums, PostingLines, bool]] = {}
        """(sums, lines, has a double spend), by wristband."""

    def begin_epoch(self) -> None:
        self.epoch = (int.from_bytes(self.epoch) + 1).to_bytes(len(self.epoch))

    def transaction(self) -> AbstractContextManager[None]:
        return nullcontext()

    def held[Held: rows.CachedRow](self, kind: type[Held]) -> list[Held]:
        return [row for _, row in sorted(self._tables[kind].items())]

    def logs_changed_from(self, changed: int) -> list[rows.LogRow]:
        return sorted((log for log in self.held(rows.LogRow) if log.changed >= changed), key=lambda log: log.changed)

    def keep(self, row: rows.WritableRow) -> None:
        self._tables[type(row)][row[: KEY_FIELDS.get(type(row))]] = row

    def add_entries(self, log: int, first_seq: int, ids: Sequence[bytes], entries: Sequence[bytes]) -> None:
        for seq, (identifier, data) in enumerate(zip(ids, entries, strict=True), first_seq):
            assert (seq, identifier) not in self._entries[log], "an entry is stored once"
            self._entries[log][seq, identifier] = data

    def entries(self, log: int, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> list[tuple[bytes, bytes]]:
        places = sorted(place for place in self._entries[log] if first_seq <= place[0] <= last_seq)
        return [(place[1], self._entries[log][place]) for place in places]

    def ids(self, log: int, first_seq: int, last_seq: int) -> set[bytes]:
        return {identifier for identifier, _ in self.entries(log, first_seq, last_seq)}

    def set_aside(self, log: int) -> list[rows.QuarantineRow]:
        return sorted(row for row in self._tables[rows.QuarantineRow].values() if row.log == log)

    def add_taps(self, taps: Iterable[tuple[bytes, Transaction]]) -> None:
        self._taps += [(card, fact._replace(author=b"", voided=b"")) for card, fact in taps]

    def taps(self, card: bytes) -> list[Transaction]:
        return [fact for one, fact in self._taps if one == card]

    def cards_of_log(self, log: int, first_seq: int) -> set[bytes]:
        return {card for card, fact in self._taps if fact.log == log and fact.seq >= first_seq}

    def cards_of_tap(self, log: int, tap_id: bytes) -> set[bytes]:
        return {card for card, fact in self._taps if (fact.log, fact.tap_id) == (log, tap_id)}

    def cards_with_label(self, label: bytes) -> set[bytes]:
        return {card for card, fact in self._taps if fact.tap_id.startswith(label)}

    def cards_of_taps(self, taps: Collection[tuple[int, bytes]]) -> set[bytes]:
        return {card for card, fact in self._taps if (fact.log, fact.tap_id) in taps}

    def sums(self, cards: Iterable[bytes]) -> Iterable[rows.WristbandSums]:
        stored = [self._postings[card][0] for card in cards if card in self._postings]
        return [(card, list(amounts), seen) for card, amounts, seen in stored]

    def write_sums(self, sums: Iterable[rows.WristbandSums]) -> None:
        for one in sums:
            self._postings[one[0]] = (one, {}, False)

    def write_books(self, sums: rows.WristbandSums, lines: PostingLines, conflicts: Sequence[ConflictBranches]) -> None:
        self._postings[sums[0]] = (sums, lines, bool(conflicts))

    def add_taken(self, taken: Iterable[StockMovement]) -> None:
        for one in taken:
            self._taken[one[:3]] = min(one, self._taken.get(one[:3], one))

    def taken(self, bar: str, product: int) -> list[StockMovement]:
        return [one for one in self._taken.values() if one[:2] == (bar, product)]

    def forget_books(self, kept_reason: str) -> None:
        self._taken.clear()
        self._taps.clear()
        self._postings.clear()
        self._tables[AbortRow].clear()
        self._tables[rows.ClaimRow].clear()
        set_aside = self._tables[rows.QuarantineRow]
        self._tables[rows.QuarantineRow] = {key: row for key, row in set_aside.items() if row.reason == kept_reason}

    def count(self) -> tuple[int, int, int]:
        return sum(map(len, self._entries.values())), *self.count_taps()

    def count_taps(self) -> tuple[int, int]:
        return len(self._taps), len({card for card, _ in self._taps})

    def _of_card(self, card: bytes) -> Counter[Account]:
        (_, amounts, _), lines, _ = self._postings[card]
        balances = Counter(dict(zip(rows.SUMMED_ACCOUNTS, amounts, strict=True)))
        for (_, account), amount in lines.items():
            balances[account] += amount
        return balances

    def balances(self) -> dict[Account, int]:
        balances: Counter[Account] = Counter()
        for card in self._postings:
            balances.update(self._of_card(card))
        return balances

    def debtors(self) -> list[tuple[bytes, int]]:
        owed = [(card, self._of_card(card)[Account.CARD_LIABILITY]) for card in self._postings]
        return [(card, amount) for card, amount in owed if amount > 0]

    def creditors(self, limit: int) -> list[tuple[bytes, int]]:
        left = [(card, -self._of_card(card)[Account.CARD_LIABILITY]) for card in self._postings]
        return sorted((one for one in left if one[1] > 0), key=lambda one: (-one[1], one[0]))[:limit]

    def posted(self, account: Account, operations: Collection[int]) -> list[tuple[int, int, int]]:
        found = []
        for card, fact in self._taps:
            (_, _, seen), lines, _ = self._postings[card]
            if (fact.entry_id, account) in lines:
                found.append((fact.log, fact.operation, lines[fact.entry_id, account]))
            elif seen is not None and fact.operation in operations:
                found.append((fact.log, fact.operation, fact.amount_minor))
        return found

    def posted_cards(self) -> list[bytes]:
        return list(self._postings)

    def irregular_cards(self) -> list[bytes]:
        return [card for card, ((_, _, seen), _, _) in self._postings.items() if seen is None]

    def cards_in_conflict(self, limit: int) -> list[bytes]:
        return sorted(card for card, (_, _, is_in_conflict) in self._postings.items() if is_in_conflict)[:limit]

    def unexplained_cards(self, but_for_record: bytes, but_for_operation: int, limit: int) -> list[bytes]:
        written = {(card, fact.written) for card, fact in self._taps}
        found = {
            card
            for card, fact in self._taps
            if fact.consumed != but_for_record
            and fact.operation != but_for_operation
            and (card, fact.consumed) not in written
        }
        return sorted(found)[:limit]
