"""Reads each register's shifts (:mod:`mesh.views.sales`), one register at a time, from the ledger or from other logs.

The ledger decides which taps are posted, so that the wristband account of every bar matches its venue sales.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.ingest import BAD_SIGNATURE
from gateway.settlement.accounting.ledger import CONTRA_ACCOUNT
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rebuild import TAP_RULES_VERSION, is_posted_since
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.codec import decode_all_validated
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.definition import InvalidEntry
from mesh.entries.fields import BODY, KIND
from mesh.entries.table import DEFINITIONS, validation_error
from mesh.entries.till import ClosingTotals
from mesh.entries.transaction import HASH_PREFIX_BYTES
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.night.holdings import Holdings
from mesh.views.night.registers import posted_entries
from mesh.views.night.scope import Scope
from mesh.views.night.wristbands import TapReader, examine_wristbands
from mesh.views.register.day import BusinessDay
from mesh.views.register.night_days import part_in_night
from mesh.views.register.replay import replay_days
from mesh.views.sales.journal import Journal, JournalRecord
from mesh.views.sales.log_order import RegisterLog, money_logs, money_logs_by_id

_POSTED_KINDS: Final = frozenset({Kind.TAP, Kind.SALE, Kind.TILL, Kind.SUPPLEMENT, Kind.ADJUSTMENT, Kind.CARD_REFUND})
_VALIDATED_ON_ARRIVAL: Final = frozenset({Kind.TAP, Kind.SALE})
_PAGE_ENTRIES: Final = 2000


class RegisterShift(NamedTuple):
    register: DeviceCertificate
    day: BusinessDay
    signed: ClosingTotals | None
    """The totals of the Z report; None while the shift is open."""
    records: Sequence[JournalRecord]
    """The open shift also has those of :meth:`Journal.unposted`, for all shifts."""


def register_shifts(
    register: DeviceCertificate, logs: Sequence[RegisterLog], entries: Iterable[Fields], scope: Scope
) -> Iterator[RegisterShift]:
    """Post a register's entries, and yield the shifts that have records within `scope`."""
    journal = Journal(register.name, register.serial, deduplicate=True, night_of=scope.night_of)
    for day, signed, all_records in replay_days(logs, entries, journal):
        part, records = part_in_night(day, all_records, scope.night)
        unposted = (
            [record for record in journal.unposted() if scope.night in {None, record.night}] if signed is None else []
        )
        if records or unposted:
            yield RegisterShift(register, part, signed, [*records, *unposted])


def stored_shifts(holdings: Holdings, scope: Scope) -> Iterator[RegisterShift]:
    """Yield the shifts that the ledger would have with the logs of a device or an archive."""
    unposted = examine_wristbands(holdings, TapReader(holdings)).unposted

    def entries(log_id: bytes) -> Iterator[Fields]:
        batches = holdings.batches(log_id, 1, ENTRY_SEQ_MAX)
        return journal_entries(batches, holdings.geneses[log_id], unposted.get(log_id, {}), holdings.views.root)

    for device in holdings.views.devices.all():
        if device.roles & SELLING:
            logs = money_logs_by_id(holdings.views.closes.money_logs(device.serial), holdings.geneses)
            yield from register_shifts(device, logs, chain.from_iterable(entries(log.log_id) for log in logs), scope)


def journal_entries(
    batches: Iterable[EntryBatch], genesis: Genesis, unposted: Collection[bytes], root: VenueRoot
) -> Iterator[Fields]:
    """Yield the entries of a money log that the ledger's journal posts. `unposted` has id prefixes to leave out."""
    for fields in posted_entries(batches, genesis, unposted):
        if fields[KIND] == Kind.TAP or (fields[KIND] in _POSTED_KINDS and _is_valid(fields, genesis, root)):
            yield fields


def _is_valid(fields: Fields, genesis: Genesis, root: VenueRoot) -> bool:
    try:
        DEFINITIONS[fields[KIND]].read_valid(fields[BODY], genesis, root)
    except InvalidEntry:
        return False
    return True


class SalesJournalReader:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts) -> None:
        self._rows, self._logs, self._accounts = rows, logs, accounts
        self._is_current = is_posted_since(TAP_RULES_VERSION, rows, logs)
        """If False, the stored postings and verdicts cannot be relied on, and everything is validated again."""

    def shifts(self, scope: Scope) -> Iterator[RegisterShift]:
        """Yield the shifts that have records, by register name and then oldest first."""
        unposted = self._unposted_taps()
        registers: defaultdict[tuple[str, int], list[LedgerLog]] = defaultdict(list)
        for log in self._logs.by_id.values():
            if log.lane is Lane.MONEY and log.certificate.roles & SELLING:
                registers[log.certificate.name, log.certificate.serial].append(log)
        for _, logs in sorted(registers.items()):
            pages = (page for log in money_logs(logs) for page in self._entries(log, unposted[log.number]))
            yield from register_shifts(logs[0].certificate, logs, chain.from_iterable(pages), scope)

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

    def _entries(self, log: LedgerLog, unposted: set[bytes]) -> Iterator[list[Fields]]:
        """Yield a log's entries that the journal posts, a page at a time."""
        quarantined = (row.id for row in self._rows.set_aside(log.number) if row.reason != BAD_SIGNATURE)
        excluded = unposted | {entry_id[:HASH_PREFIX_BYTES] for entry_id in quarantined}
        validated = _VALIDATED_ON_ARRIVAL if self._is_current else frozenset()
        for page in self._pages(log):
            kept = [data for entry_id, data in page if not (excluded and entry_id[:HASH_PREFIX_BYTES] in excluded)]
            yield [
                fields
                for fields, data in zip(decode_all_validated(kept), kept, strict=True)
                if fields[KIND] in validated or (fields[KIND] in _POSTED_KINDS and self._is_valid(log, data))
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
