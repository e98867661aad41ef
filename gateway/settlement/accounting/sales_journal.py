"""Reads each register's shifts (:mod:`mesh.payments.views.sales`), one register at a time, from the ledger.

The ledger decides which taps are posted, so that the wristband account of every bar matches its venue sales.
"""

import hashlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.ingest import BAD_SIGNATURE
from gateway.settlement.accounting.ledger import CONTRA_ACCOUNT
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rebuild import TAP_GENERATION, is_posted_since
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Fields
from mesh.core.codec import Value, decode_all_validated, encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.payments.entries.fields import KIND
from mesh.payments.entries.table import validation_error
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.night.scope import Scope
from mesh.payments.views.night.shifts import POSTED_KINDS, RegisterShift, register_shifts
from mesh.payments.views.sales.log_order import money_logs
from mesh.progress import track

_VALIDATED_ON_ARRIVAL: Final = frozenset({Kind.TAP, Kind.SALE})
_PAGE_ENTRIES: Final = 2000


class LedgerRegister(NamedTuple):
    certificate: DeviceCertificate
    shifts: Callable[[Scope], Iterator[RegisterShift]]
    """Reads the shifts that have records, oldest first."""
    digest: bytes
    """Changes with anything that the shifts of the whole event depend on."""
    entries: int


class SalesJournalReader:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts) -> None:
        self._rows, self._logs, self._accounts = rows, logs, accounts
        self._is_current = is_posted_since(TAP_GENERATION, rows, logs)
        """If False, the stored postings and verdicts cannot be relied on, and everything is validated again."""

    def registers(self) -> Iterator[LedgerRegister]:
        """Yield the registers that have a money log, by name."""
        unposted = self._unposted_taps()
        registers: defaultdict[tuple[str, int], list[LedgerLog]] = defaultdict(list)
        for log in self._logs.by_id.values():
            if log.lane is Lane.MONEY and log.certificate.roles & SELLING:
                registers[log.certificate.name, log.certificate.serial].append(log)
        bars, rules = self._logs.document.bars(), self._logs.rules_version()
        for _, logs in track(sorted(registers.items()), "Reading sales"):
            yield self._register(logs, unposted, bars, rules)

    def _register(
        self, logs: Sequence[LedgerLog], unposted: Mapping[int, set[bytes]], bars: Bars, rules: int
    ) -> LedgerRegister:
        certificate = logs[0].certificate
        excluded = {log.log_id: unposted[log.number] | self._quarantined(log) for log in logs}

        def shifts(scope: Scope) -> Iterator[RegisterShift]:
            pages = (page for log in money_logs(logs) for page in self._entries(log, excluded[log.log_id]))
            return register_shifts(certificate, logs, chain.from_iterable(pages), scope, bars, rules)

        # A head's id is a hash of all the entries up to it.
        facts: list[Value] = [rules, int(self._is_current)]
        for log in logs:
            heads = sorted(head.position.id for head in log.heads)
            facts += [b"".join(heads), b"".join(sorted(excluded[log.log_id])), bars.stated(log.genesis).encode()]
        entries = sum(log.highest_head().head_seq for log in logs)
        return LedgerRegister(certificate, shifts, hashlib.sha256(encode(facts)).digest(), entries)

    def _quarantined(self, log: LedgerLog) -> set[bytes]:
        return {row.id[:HASH_PREFIX_BYTES] for row in self._rows.set_aside(log.number) if row.reason != BAD_SIGNATURE}

    def _unposted_taps(self) -> defaultdict[int, set[bytes]]:
        """Return the id prefixes of the aborted, repeated and unfounded taps, by log number."""
        if self._is_current:
            wristbands: Collection[bytes] = self._rows.irregular_cards()
        else:
            wristbands = {card for number in self._logs.contexts for card in self._rows.cards_of_log(number, 0)}
        unposted: defaultdict[int, set[bytes]] = defaultdict(set)
        for wristband in self._rows.prefetch_taps(wristbands):
            transactions, postings = self._accounts.history(wristband)
            for tx in transactions:
                if (tx.entry_id, CONTRA_ACCOUNT.get(tx.operation)) not in postings.lines:
                    unposted[tx.log].add(tx.entry_id)
        return unposted

    def _entries(self, log: LedgerLog, excluded: set[bytes]) -> Iterator[list[Fields]]:
        """Yield a log's entries that the journal posts, a page at a time. `excluded` has id prefixes."""
        validated = _VALIDATED_ON_ARRIVAL if self._is_current else frozenset()
        for page in self._pages(log):
            kept = [data for entry_id, data in page if not (excluded and entry_id[:HASH_PREFIX_BYTES] in excluded)]
            yield [
                fields
                for fields, data in zip(decode_all_validated(kept), kept, strict=True)
                if fields[KIND] in validated or (fields[KIND] in POSTED_KINDS and self._is_valid(log, data))
            ]

    def _pages(self, log: LedgerLog) -> Iterator[Iterable[tuple[bytes, bytes]]]:
        """Yield a log's (id, entry) pairs in order. A forked log is read branch by branch, with each entry once."""
        tips = sorted(head.position for head in log.heads)
        if log.is_forked:
            yield dict(chain.from_iterable(self._logs.chain(log, tip, 0) for tip in tips)).items()
        else:
            for first_seq in range(0, tips[0].seq + 1, _PAGE_ENTRIES):
                yield self._logs.chain(log, tips[0], first_seq, entries_max=_PAGE_ENTRIES)

    def _is_valid(self, log: LedgerLog, data: bytes) -> bool:
        return validation_error(decode_entry(data), log.genesis, self._logs.root) is None
