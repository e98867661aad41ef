"""Reads each register's shifts (:mod:`mesh.views.sales`) from the ledger, one register at a time.

The ledger decides which taps are posted, so that the wristband account of every bar matches its venue sales.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from gateway.settlement.accounts import WristbandAccounts
from gateway.settlement.ingest import BAD_SIGNATURE
from gateway.settlement.ledger import CONTRA_ACCOUNT
from gateway.settlement.logs import LedgerLog, LedgerLogs
from gateway.settlement.rows import LedgerRows
from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Fields
from mesh.core.codec import decode_validated
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.fields import KIND
from mesh.entries.table import validation_error
from mesh.entries.till import ClosingTotals
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.views.register.day import BusinessDay, days_of_shifts
from mesh.views.sales.journal import JournalRecord, post_shifts
from mesh.views.sales.log_order import money_logs

_POSTED_KINDS: Final = frozenset({Kind.TAP, Kind.SALE, Kind.TILL, Kind.SUPPLEMENT})
_VALIDATED_ON_ARRIVAL: Final = frozenset({Kind.TAP, Kind.SALE})


class RegisterShift(NamedTuple):
    register: DeviceCertificate
    day: BusinessDay
    signed: ClosingTotals | None
    """The totals of the Z report; None while the shift is open."""
    records: Sequence[JournalRecord]


class SalesJournalReader:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts, *, is_current: bool) -> None:
        """`is_current` is False for a ledger that awaits a rebuild, whose stored verdicts cannot be relied on."""
        self._rows, self._logs, self._accounts, self._is_current = rows, logs, accounts, is_current

    def shifts(self) -> Iterator[RegisterShift]:
        """Yield the shifts that have records, by register name and then oldest first."""
        unposted = self._unposted_taps()
        registers: defaultdict[tuple[str, int], list[LedgerLog]] = defaultdict(list)
        for log in self._logs.by_id.values():
            if log.lane is Lane.MONEY and log.certificate.roles & SELLING:
                registers[log.certificate.name, log.certificate.serial].append(log)
        for (name, serial), logs in sorted(registers.items()):
            entries = (entry for log in money_logs(logs) for entry in self._entries(log, unposted[log.number]))
            for day, signed, records in days_of_shifts(post_shifts(entries, name, serial, deduplicate=True)):
                if records:
                    yield RegisterShift(logs[0].certificate, day, signed, records)

    def _unposted_taps(self) -> defaultdict[int, set[bytes]]:
        """Return the id prefixes of the aborted, repeated and unfounded taps, by log number."""
        if self._is_current:
            wristbands: Collection[bytes] = self._rows.irregular_cards()
        else:
            wristbands = {card for number in self._logs.contexts for card in self._rows.cards_of_log(number, 0)}
        unposted: defaultdict[int, set[bytes]] = defaultdict(set)
        for wristband in wristbands:
            transactions, postings = self._accounts.history(wristband)
            for tx in transactions:
                if (tx.entry_id, CONTRA_ACCOUNT.get(tx.operation)) not in postings.lines:
                    unposted[tx.log].add(tx.entry_id)
        return unposted

    def _entries(self, log: LedgerLog, unposted: set[bytes]) -> list[Fields]:
        """Return a log's entries that the journal posts, branch by branch."""
        quarantined = (row.id for row in self._rows.set_aside(log.number) if row.reason != BAD_SIGNATURE)
        excluded = unposted | {entry_id[:HASH_PREFIX_BYTES] for entry_id in quarantined}
        chains = [self._logs.chain(log, head.position, 0) for head in sorted(log.heads, key=lambda head: head.position)]
        stored = {entry_id: data for chain in chains for entry_id, data in chain}
        if excluded:
            stored = {
                entry_id: data for entry_id, data in stored.items() if entry_id[:HASH_PREFIX_BYTES] not in excluded
            }
        validated = _VALIDATED_ON_ARRIVAL if self._is_current else frozenset()
        return [
            fields
            for data in stored.values()
            if (fields := decode_validated(data))[KIND] in validated
            or (fields[KIND] in _POSTED_KINDS and self._is_valid(log, data))
        ]

    def _is_valid(self, log: LedgerLog, data: bytes) -> bool:
        return validation_error(decode_entry(data), log.genesis, self._logs.root) is None
