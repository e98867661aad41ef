"""The logs a ledger holds: who writes them, their heads, and whether they are contested. Memory over the rows.

Everything here is written through to the open transaction at once. If that transaction fails the process ends, so
memory and disk cannot drift apart.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from gateway.settlement.ledger import LogStanding
from gateway.settlement.rows import ForkedRow, HeadRow, LedgerDamaged, LogRow, RevocationRow, Rows
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import NO_PREV, Position, decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import Statement, parse_statement
from mesh.entries.catalogue import decode_catalogue
from mesh.entries.rules import FIRST
from mesh.entries.tap_body import TapBody, decode_tap
from mesh.entries.tap_validation import author_of
from mesh.entries.transaction import TapFact
from mesh.limits import BRANCHES_PER_LOG_MAX, ENTRY_SEQ_MAX
from mesh.views.config.document import VenueDocumentView
from mesh.views.lists.catalogue import CatalogueView
from mesh.views.lists.stock import StockView
from mesh.views.membership.trust import TrustView

OFFICE: Final = frozenset({Kind.VENUE_CHANGE, Kind.CATALOGUE, Kind.STOCK})
"""What managers decide, in their control logs: few entries, which the ledger reads at every start."""


@dataclass(slots=True)
class Head:
    """One head; `branch` is the store's number for it and stays when the head moves on."""

    branch: int
    position: Position
    sum_minor: int
    verified_up_to: int

    @property
    def is_verified(self) -> bool:
        return self.verified_up_to > self.position.seq


@dataclass(slots=True)
class HeldLog:
    """One log."""

    number: int
    genesis: Genesis
    standing: LogStanding
    entries: int = 0
    changed: int = 0
    """The place of its newest change in the list of all changes."""
    heads: list[Head] = field(default_factory=list)

    @property
    def certificate(self) -> DeviceCertificate:
        return self.genesis.certificate

    @property
    def lane(self) -> Lane:
        return self.genesis.lane

    @property
    def log_id(self) -> bytes:
        return self.standing.log_id

    @property
    def is_forked(self) -> bool:
        return len(self.heads) > 1

    @property
    def listed_heads(self) -> list[Head]:
        """The heads that fit in a response, by position. The newest may have been admitted for a cutoff."""
        return sorted(self.heads[-BRANCHES_PER_LOG_MAX:], key=lambda head: head.position)

    def head_at(self, identifier: bytes) -> Head | None:
        return next((head for head in self.heads if head.position.id == identifier), None)


class HeldLogs:
    """All logs of one ledger, by id and by number."""

    def __init__(self, rows: Rows, root: VenueRoot) -> None:
        self._rows = rows
        self.root = root
        self.trust = TrustView()
        """Which entries count. It is told the ids of a log's entries only once its device is revoked."""
        self.document = VenueDocumentView(self.trust)
        """What managers decided, caps and currency among it."""
        self.catalogue = CatalogueView(decode_catalogue, self.trust)
        self.stock = StockView(self.trust)
        self.by_id: dict[bytes, HeldLog] = {}
        self.standings: dict[int, LogStanding] = {}
        self.changes = 0
        """The place of the newest change of any log."""
        for row in rows.held(LogRow):
            log = self._hold(row.number, row.log_id, parse_genesis(row.genesis, root))
            log.entries, log.changed = row.entries, row.changed
            if row.contested_from is not None:
                self.trust.contest(row.log_id, row.contested_from)
            self.changes = max(self.changes, row.changed)
        numbers = {log.number: log for log in self.by_id.values()}
        for head in rows.held(HeadRow):
            at = Position(head.seq, head.id)
            numbers[head.log].heads.append(Head(head.branch, at, head.sum_minor, head.verified_up_to))
        for (body,) in rows.held(RevocationRow):
            self.revoke(parse_statement(body, root))
        for log in self.by_id.values():
            if log.lane is Lane.CONTROL and Role.MANAGER in log.certificate.roles:
                self._read_office(log)
        self._forked: dict[bytes, int] = dict(rows.held(ForkedRow))
        """Logs that are not held yet, and the lowest seq at which somebody proved that they forked."""

    def money_rules(self) -> int:
        """The rules of money that the event goes by."""
        document = self.document.document()
        return FIRST if document is None else document.rules

    def _read_office(self, log: HeldLog) -> None:
        for identifier, data in self._rows.entries(log.number):
            entry = decode_entry(data)
            self.decide(log, entry.seq, identifier, entry.kind, entry.body)

    def decide(self, log: HeldLog, seq: int, entry_id: bytes, kind: int, body: bytes) -> None:
        """Take in an entry of a control log, if it is of a kind in :data:`OFFICE`."""
        entry = (log.log_id, seq, entry_id, log.certificate.roles, body)
        match kind:
            case Kind.VENUE_CHANGE:
                self.document.fold(*entry)
            case Kind.CATALOGUE:
                self.catalogue.fold(*entry)
            case Kind.STOCK:
                self.stock.fold(*entry)
            case _:
                pass

    def body(self, log: int, seq: int, entry_id: bytes) -> bytes:
        """Of a stored entry, by its id or the first bytes of it."""
        for identifier, data in self._rows.entries(log, seq, seq):
            if identifier.startswith(entry_id):
                return decode_entry(data).body
        raise _lacks(entry_id)

    def tap(self, fact: TapFact) -> TapBody:
        """What was signed, from the entry of a fact."""
        return decode_tap(self.body(fact.log, fact.seq, fact.entry_id))

    def open_log(self, log_id: bytes, genesis: Genesis) -> HeldLog:
        """Begin to hold a log whose genesis and first run were checked."""
        log = self._hold(len(self.by_id) + 1, log_id, genesis)
        self.changed(log)
        if (forked_from := self._forked.get(log_id)) is not None:
            self.contest(log, forked_from)
        return log

    def proven_forked(self, log_id: bytes, from_seq: int) -> None:
        """Remember the fork of a log that is not held yet, until it is."""
        if from_seq < self._forked.get(log_id, from_seq + 1):
            self._forked[log_id] = from_seq
            self._rows.keep(ForkedRow(log_id, from_seq))

    def advance(self, log: HeldLog, head: Head, new_entries: int) -> None:
        """Write a head that moved on, or a new one, after `new_entries` were stored."""
        if head not in log.heads:
            log.heads.append(head)
        log.entries += new_entries
        self.write_head(log, head)
        self.changed(log)

    def write_head(self, log: HeldLog, head: Head) -> None:
        at = head.position
        self._rows.keep(HeadRow(log.number, head.branch, at.seq, at.id, head.sum_minor, head.verified_up_to))

    def changed(self, log: HeldLog) -> None:
        """Give the log's receipts a place at the end of the list of changes."""
        self.changes = log.changed = self.changes + 1
        self._write(log)

    def contest(self, log: HeldLog, from_seq: int) -> bool:
        """Contest a log from `from_seq` on; False if it was contested from there or earlier already."""
        known = self.trust.contested_from(log.log_id)
        if known is not None and known <= from_seq:
            return False
        self.trust.contest(log.log_id, from_seq)
        self._write(log)
        return True

    def _write(self, log: HeldLog) -> None:
        contested_from = self.trust.contested_from(log.log_id)
        row = LogRow(log.number, log.log_id, log.genesis.entry, contested_from, log.entries, log.changed)
        self._rows.keep(row)

    def is_untroubled(self, log: HeldLog) -> bool:
        """Whether every entry of the log counts, as far as its author's trust goes: nothing speaks against any."""
        return self.trust.contested_from(log.log_id) is None and log.certificate.serial not in self.trust.revocations

    def count_entries(self) -> int:
        """Of all logs together."""
        return sum(log.entries for log in self.by_id.values())

    def stand(self, log: HeldLog, first_seq: int, prev: bytes, ids: list[bytes]) -> bool:
        """Entries were stored; True if other entries of the log may count or not count by that."""
        if log.certificate.serial not in self.trust.revocations:
            return False
        self.trust.hold(log.log_id, first_seq, prev, ids)
        return True

    def revoke(self, statement: Statement) -> list[HeldLog]:
        """Take in a checked statement of the authority; returns the logs whose entries it says something about."""
        known = statement.serial in self.trust.revocations
        self.trust.revoke(statement)
        logs = [log for log in self.by_id.values() if log.certificate.serial == statement.serial]
        for log in () if known else logs:
            for head in log.heads:
                chain = self.chain(log, head.position, 0)
                self.trust.hold(log.log_id, 0, NO_PREV, [identifier for identifier, _ in chain])
        return logs

    def of_revoked(self) -> list[HeldLog]:
        """The logs of devices that were revoked."""
        return [log for log in self.by_id.values() if log.certificate.serial in self.trust.revocations]

    def chain(
        self, log: HeldLog, tip: Position, first_seq: int, *, entries_max: int = ENTRY_SEQ_MAX
    ) -> list[tuple[bytes, bytes]]:
        """(id, entry) from `first_seq` towards `tip`, at most `entries_max`, along the one chain that ends there."""
        last_seq = tip.seq if log.is_forked else min(tip.seq, first_seq + entries_max - 1)
        rows = self._rows.entries(log.number, first_seq, last_seq)
        if not log.is_forked and len(rows) == last_seq - first_seq + 1:
            return rows
        by_id = dict(rows)
        backwards = list(_ancestors(by_id, tip.id, tip.seq - first_seq + 1))
        return backwards[::-1][:entries_max]

    def _hold(self, number: int, log_id: bytes, genesis: Genesis) -> HeldLog:
        self.trust.open_log(log_id, genesis.certificate.serial)
        standing = LogStanding(log_id, author_of(genesis.certificate), genesis.known_heads, self.trust)
        log = self.by_id[log_id] = HeldLog(number, genesis, standing)
        self.standings[number] = standing
        return log


def _lacks(entry_id: bytes) -> LedgerDamaged:
    return LedgerDamaged(f"the ledger lacks entry {entry_id.hex()}, which a later one follows: restore a backup")


def _ancestors(by_id: dict[bytes, bytes], tip_id: bytes, count: int) -> Iterator[tuple[bytes, bytes]]:
    identifier = tip_id
    for _ in range(count):
        data = by_id.get(identifier)
        if data is None:
            raise _lacks(identifier)
        yield identifier, data
        identifier = decode_entry(data).prev
