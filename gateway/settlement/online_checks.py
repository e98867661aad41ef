"""The questions that readers asked, each with the answer that the ledger gives now.

A question is answered in the transaction that stores it, or in the one that stores what it waited for; whenever the
books of a card are made anew, so are the answers about it. An answer that was given stays as it is, byte for byte,
until it changes; once its record was spent there is nothing more to say about it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import takewhile

from gateway.settlement.authorisation import CheckRow, decide_check, find_writer
from gateway.settlement.logs import LedgerLogs
from gateway.settlement.results import DecidedChecks
from gateway.settlement.rows import LedgerRows
from mesh.core.online_check import CheckRequest, CheckVerdict
from mesh.entries.transaction import Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.limits import CHECKS_PER_DEVICE_MAX, CHECKS_PER_LOG_MAX
from mesh.views.wristbands.account import WristbandAccount


class OnlineCheckTable:
    """All questions of one ledger; :meth:`add_request` and :meth:`update_decisions` write to the open transaction."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._of_card: dict[bytes, dict[bytes, CheckRow]] = {}
        """By card and record: nearly no card has any."""
        self._answered: dict[tuple[bytes, bytes], CheckRow] = {}
        """Those that have an answer, the newest one last."""
        self._readers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """Cards that were asked about, by 16 bytes of the hash of each record that a tap of theirs read."""
        self._of_log: Counter[int] = Counter()
        self._of_device: Counter[int | None] = Counter()
        for row in sorted(rows.held(CheckRow), key=lambda row: row.changed):
            self._cache(row)
            self._of_log[row.log] += 1
            self._of_device[self._device(row.log)] += 1
        for card in self._of_card:
            self._index_consumed(card, rows.taps(card))

    def wristbands(self) -> Collection[bytes]:
        """The cards that somebody asked about."""
        return self._of_card.keys()

    def wristbands_consuming(self, record: bytes) -> Collection[bytes]:
        """The cards that somebody asked about and of which a tap read this record, by 16 bytes of its hash."""
        return self._readers.get(record, ())

    def add_request(self, request: CheckRequest, log: int) -> bool:
        """Take a question; False where this log has asked so many that no more are answered."""
        if request.record_hash in self._of_card.get(request.card, ()):
            return True
        if self._of_log[log] >= CHECKS_PER_LOG_MAX:
            return False
        if self._of_device[self._device(log)] >= CHECKS_PER_DEVICE_MAX:
            return True  # Left unanswered. Setting it aside would make the books depend on the order of the logs.
        self._of_log[log] += 1
        self._of_device[self._device(log)] += 1
        self._write(CheckRow(request.card, request.record_hash, log))
        return True

    def update_decisions(
        self,
        card: bytes,
        facts: Sequence[Transaction],
        account: WristbandAccount,
        *,
        has_holes: bool,
        is_moved_twice: bool,
        tap_minor_max: int,
    ) -> None:
        """The books of a card were made anew: so is what is answered about it."""
        self._index_consumed(card, facts)
        for record, row in sorted(self._of_card.get(card, {}).items()):
            found = decide_check(
                record,
                self._record_balance_minor(record, facts),
                account,
                has_holes=has_holes,
                is_moved_twice=is_moved_twice,
                tap_minor_max=tap_minor_max,
            )
            is_over = row.verdict is not None and found is not None and found.verdict is CheckVerdict.SPENT
            if found is None or found == row.judgement or is_over:
                continue
            entries, changed = self._logs.count_entries(), self._last_change() + 1
            self._write(CheckRow(card, record, row.log, int(found.verdict), found.allowed_minor, entries, changed))

    def decided_since(self, since: int, limit: int) -> DecidedChecks:
        """Answers given or changed after `since`, oldest first."""
        if since > self._last_change():
            since = 0  # The cursor is from before a rollback that kept the epoch.
        newer = list(takewhile(lambda row: row.changed > since, reversed(self._answered.values())))[::-1]
        page = newer[:limit]
        return DecidedChecks(page, page[-1].changed if page else since, len(newer) > limit)

    def _device(self, log: int) -> int | None:
        return self._logs.trust.author(self._logs.contexts[log].log_id)

    def _last_change(self) -> int:
        return next((row.changed for row in reversed(self._answered.values())), 0)

    def _write(self, row: CheckRow) -> None:
        self._rows.keep(row)
        self._cache(row)

    def _cache(self, row: CheckRow) -> None:
        self._of_card.setdefault(row.card, {})[row.record_hash] = row
        if row.changed:
            self._answered.pop((row.card, row.record_hash), None)
            self._answered[row.card, row.record_hash] = row

    def _index_consumed(self, card: bytes, facts: Sequence[Transaction]) -> None:
        for fact in facts:
            self._readers[fact.consumed].add(card)

    def _record_balance_minor(self, record: bytes, facts: Sequence[Transaction]) -> int:
        """The balance in the record, from the entry that wrote it; 0 where that is not held."""
        writer = find_writer(record, facts)
        if writer is None:
            return 0
        return decode_record(self._logs.tap(writer).written[:RECORD_BYTES]).balance
