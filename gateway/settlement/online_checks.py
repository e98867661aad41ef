"""The questions that readers asked, each with the answer that the ledger gives now.

A question is answered in the transaction that stores it, or in the one that stores what it waited for; whenever the
books of a card are made anew, so are the answers about it. An answer that was given stays as it is, byte for byte,
until it changes; once its record was spent there is nothing more to say about it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from itertools import takewhile

from gateway.settlement.authorisation import Question, judge, writer_of
from gateway.settlement.logs import HeldLogs
from gateway.settlement.results import AnsweredQuestions
from gateway.settlement.rows import Rows
from mesh.core.online_check import CheckRequest, Verdict
from mesh.entries.transaction import TapFact
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.limits import CHECKS_PER_DEVICE_MAX, CHECKS_PER_LOG_MAX
from mesh.views.wristbands.account import CardAccount


class Questions:
    """All questions of one ledger; :meth:`ask` and :meth:`answer` write to the open transaction."""

    def __init__(self, rows: Rows, logs: HeldLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._of_card: dict[bytes, dict[bytes, Question]] = {}
        """By card and record: nearly no card has any."""
        self._answered: dict[tuple[bytes, bytes], Question] = {}
        """Those that have an answer, the newest one last."""
        self._readers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """Cards that were asked about, by 16 bytes of the hash of each record that a tap of theirs read."""
        self._of_log: Counter[int] = Counter()
        self._of_device: Counter[int | None] = Counter()
        for row in sorted(rows.held(Question), key=lambda row: row.changed):
            self._remember(row)
            self._of_log[row.log] += 1
            self._of_device[self._device(row.log)] += 1
        for card in self._of_card:
            self._read(card, rows.taps(card))

    def cards(self) -> Collection[bytes]:
        """The cards that somebody asked about."""
        return self._of_card.keys()

    def cards_with(self, record: bytes) -> Collection[bytes]:
        """The cards that somebody asked about and of which a tap read this record, by 16 bytes of its hash."""
        return self._readers.get(record, ())

    def ask(self, request: CheckRequest, log: int) -> bool:
        """Take a question; False where this log has asked so many that no more are answered."""
        if request.record_hash in self._of_card.get(request.card, ()):
            return True
        if self._of_log[log] >= CHECKS_PER_LOG_MAX:
            return False
        if self._of_device[self._device(log)] >= CHECKS_PER_DEVICE_MAX:
            return True  # Left unanswered. Setting it aside would make the books depend on the order of the logs.
        self._of_log[log] += 1
        self._of_device[self._device(log)] += 1
        self._write(Question(request.card, request.record_hash, log))
        return True

    def answer(
        self,
        card: bytes,
        facts: Sequence[TapFact],
        account: CardAccount,
        *,
        has_holes: bool,
        is_moved_twice: bool,
        tap_minor_max: int,
    ) -> None:
        """The books of a card were made anew: so is what is answered about it."""
        self._read(card, facts)
        for record, row in sorted(self._of_card.get(card, {}).items()):
            found = judge(
                record,
                self._shown_minor(record, facts),
                account,
                has_holes=has_holes,
                is_moved_twice=is_moved_twice,
                tap_minor_max=tap_minor_max,
            )
            is_over = row.verdict is not None and found is not None and found.verdict is Verdict.SPENT
            if found is None or found == row.judgement or is_over:
                continue
            entries, changed = self._logs.count_entries(), self._newest() + 1
            self._write(Question(card, record, row.log, int(found.verdict), found.allowed_minor, entries, changed))

    def answered(self, since: int, limit: int) -> AnsweredQuestions:
        """Answers given or changed after `since`, oldest first."""
        if since > self._newest():
            since = 0  # The cursor is from before a rollback that kept the epoch.
        newer = list(takewhile(lambda row: row.changed > since, reversed(self._answered.values())))[::-1]
        page = newer[:limit]
        return AnsweredQuestions(page, page[-1].changed if page else since, len(newer) > limit)

    def _device(self, log: int) -> int | None:
        return self._logs.trust.author(self._logs.standings[log].log_id)

    def _newest(self) -> int:
        return next((row.changed for row in reversed(self._answered.values())), 0)

    def _write(self, row: Question) -> None:
        self._rows.keep(row)
        self._remember(row)

    def _remember(self, row: Question) -> None:
        self._of_card.setdefault(row.card, {})[row.record_hash] = row
        if row.changed:
            self._answered.pop((row.card, row.record_hash), None)
            self._answered[row.card, row.record_hash] = row

    def _read(self, card: bytes, facts: Sequence[TapFact]) -> None:
        for fact in facts:
            self._readers[fact.consumed].add(card)

    def _shown_minor(self, record: bytes, facts: Sequence[TapFact]) -> int:
        """The balance in the record, from the entry that wrote it; 0 where that is not held."""
        writer = writer_of(record, facts)
        if writer is None:
            return 0
        return decode_record(self._logs.tap(writer).written[:RECORD_BYTES]).balance
