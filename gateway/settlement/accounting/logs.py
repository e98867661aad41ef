"""The ledger's in-memory index of logs: their authors, heads and trust state.

Every change is written through to the open transaction. The index is discarded if that transaction fails, so memory
and storage cannot diverge.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final

from gateway.settlement.accounting.ledger import LogContext
from gateway.settlement.accounting.rows import ForkedRow, HeadRow, LedgerDamaged, LedgerRows, LogRow, RevocationRow
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import NO_PREV, Entry, Position, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log, is_standings_log
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.limits import BRANCHES_PER_LOG_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.catalogue import decode_catalogue
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.entries.sighting import logs_sightings
from mesh.payments.entries.staff import decode_staff
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.tap_validation import author_of
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.acknowledgement_batch import AcknowledgedHead
from mesh.payments.views.config.document import VenueConfigView
from mesh.payments.views.lists.catalogue import CatalogueView
from mesh.payments.views.lists.sold_out import SoldOutView
from mesh.payments.views.lists.staff import StaffView
from mesh.payments.views.lists.stock import StockView
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.blocks import BlocksView
from mesh.payments.views.wristbands.uncorroborated import corroborated_history
from mesh.replication.trust import TrustView

VALIDATED_MANAGER_KINDS: Final = frozenset({Kind.VENUE_CHANGE, Kind.CATALOGUE, Kind.STOCK, Kind.STOCK_COUNT})
UNVALIDATED_MANAGER_KINDS: Final = frozenset({Kind.WRISTBAND_BLOCK, Kind.SOLD_OUT})
"""Invalid ones are not quarantined, because earlier versions did not."""
MANAGER_KINDS: Final = VALIDATED_MANAGER_KINDS | UNVALIDATED_MANAGER_KINDS
"""The entry kinds that managers publish. They are rare, so the ledger rereads them at every start."""


@dataclass(slots=True)
class BranchHead:
    """The head of a branch. The number `branch` stays the same as the head advances."""

    branch: int
    position: Position
    sum_minor: int
    verified_up_to: int

    @property
    def is_verified(self) -> bool:
        return self.verified_up_to > self.position.seq


@dataclass(slots=True)
class LedgerLog:
    """A stored log. Rows refer to it by `number`."""

    number: int
    genesis: Genesis
    context: LogContext
    entries: int = 0
    changed: int = 0
    """The ledger-wide sequence number of this log's latest change."""
    heads: list[BranchHead] = field(default_factory=list)

    @property
    def certificate(self) -> DeviceCertificate:
        return self.genesis.certificate

    @property
    def lane(self) -> Lane:
        return self.genesis.lane

    @property
    def log_id(self) -> bytes:
        return self.context.log_id

    @property
    def is_forked(self) -> bool:
        return len(self.heads) > 1

    @property
    def listed_heads(self) -> list[BranchHead]:
        """The heads that fit in a response, by position. The newest may have been admitted for a cutoff."""
        return sorted(self.heads[-BRANCHES_PER_LOG_MAX:], key=lambda head: head.position)

    def highest_head(self) -> AcknowledgedHead:
        head = max(self.heads, key=lambda head: head.position.seq)
        return AcknowledgedHead(self.log_id, head.position.seq, None if self.is_forked else head.sum_minor)

    def head_at(self, entry_id: bytes) -> BranchHead | None:
        return next((head for head in self.heads if head.position.id == entry_id), None)


class LedgerLogs:
    """All logs of one ledger, by id and by number."""

    def __init__(self, rows: LedgerRows, root: VenueRoot) -> None:
        self._rows = rows
        self.root = root
        self.trust = TrustView()
        """Decides which entries are trusted. It is given entry ids only for revoked devices."""
        self.document = VenueConfigView(self.trust)
        """The venue configuration."""
        self.catalogue = CatalogueView(decode_catalogue, self.trust)
        self.sold_out = SoldOutView(self.trust, self.document)
        self.stock = StockView(self.trust)
        self.blocks = BlocksView(self.trust)
        self.by_id: dict[bytes, LedgerLog] = {}
        self.contexts: dict[int, LogContext] = {}
        self.changes = 0
        """The sequence number of the latest change to any log."""
        for row in rows.held(LogRow):
            log = self._register(row.number, row.log_id, parse_genesis(row.genesis, root))
            self.link(log)
            log.entries, log.changed = row.entries, row.changed
            if row.contested_from is not None:
                self.trust.contest(row.log_id, row.contested_from)
            self.changes = max(self.changes, row.changed)
        self.by_number = {log.number: log for log in sorted(self.by_id.values(), key=lambda log: log.changed)}
        """The logs by number, in the order of their latest changes."""
        for head in rows.held(HeadRow):
            position = Position(head.seq, head.id)
            branch = BranchHead(head.branch, position, head.sum_minor, head.verified_up_to)
            self.by_number[head.log].heads.append(branch)
        for (body,) in rows.held(RevocationRow):
            self.revoke(parse_revocation(body, root))
        for log, entry in self.manager_entries(MANAGER_KINDS):
            self.apply_manager_entry(log, entry.seq, entry.id, entry.kind, entry.body)
        self._forked: dict[bytes, int] = dict(rows.held(ForkedRow))
        """The lowest proven fork seq of each log that had not arrived when the proof did."""

    def rules_version(self) -> int:
        """Return the accounting rules version that the venue has adopted."""
        config = self.document.document()
        return RULES_INITIAL if config is None else config.rules

    def read_staff_lists(self) -> StaffView:
        """Read the managers' logs for the staff lists, on which no posting depends."""
        staff = StaffView(decode_staff, self.trust)
        for log, entry in self.manager_entries({Kind.STAFF}):
            staff.fold(log.log_id, entry.seq, entry.id, log.certificate.roles, entry.body)
        return staff

    def authors(self) -> DevicesView:
        """Return the devices that have a log here."""
        devices = DevicesView(self.root)
        for log in self.by_id.values():
            devices.add(log.certificate)
        return devices

    def manager_entries(self, kinds: Collection[int]) -> Iterator[tuple[LedgerLog, Entry]]:
        """Yield the stored entries of these kinds in the managers' control logs."""
        logs = [
            log for log in self.by_id.values() if log.lane is Lane.CONTROL and Role.MANAGER in log.certificate.roles
        ]
        return self.entries_of(logs, kinds)

    def sighting_entries(self) -> Iterator[tuple[LedgerLog, Entry]]:
        """Yield the sightings that the event's current rules recognise."""
        control, rules = (log for log in self.by_id.values() if log.lane is Lane.CONTROL), self.rules_version()
        logs = (log for log in control if logs_sightings(log.certificate.roles, rules))
        return self.entries_of([log for log in logs if not is_acknowledgement_log(log.genesis)], {Kind.SIGHTING})

    def entries_of(self, logs: Collection[LedgerLog], kinds: Collection[int]) -> Iterator[tuple[LedgerLog, Entry]]:
        self._rows.prefetch_entries((log.number, 0, ENTRY_SEQ_MAX) for log in logs)
        for log in logs:
            for _, data in self._rows.entries(log.number):
                if (entry := decode_entry(data)).kind in kinds:
                    yield log, entry

    def apply_manager_entry(self, log: LedgerLog, seq: int, entry_id: bytes, kind: int, body: bytes) -> None:
        """Apply a control log entry if its kind is in :data:`MANAGER_KINDS`."""
        entry = (log.log_id, seq, entry_id, log.certificate.roles, body)
        match kind:
            case Kind.VENUE_CHANGE:
                self.document.fold(*entry)
            case Kind.CATALOGUE:
                self.catalogue.fold(*entry)
            case Kind.STOCK:
                time_ms = self._entry(log.number, seq, entry_id).time_ms
                self.stock.fold_delivery(log.log_id, seq, entry_id, log.certificate, time_ms, body)
            case Kind.STOCK_COUNT:
                self.stock.counts.fold(*entry)
            case Kind.WRISTBAND_BLOCK:
                self.blocks.fold(*entry)
            case Kind.SOLD_OUT:
                self.sold_out.fold(*entry, time_ms=0)  # Only the delivery to registers is timed.
            case _:
                pass

    def body(self, log: int, seq: int, entry_id: bytes) -> bytes:
        """Return the body of a stored entry. `entry_id` may be a prefix."""
        return self._entry(log, seq, entry_id).body

    def _entry(self, log: int, seq: int, entry_id: bytes) -> Entry:
        for stored_id, data in self._rows.entries(log, seq, seq):
            if stored_id.startswith(entry_id):
                return decode_entry(data)
        raise _missing_entry_error(entry_id)

    def tap(self, tx: Transaction) -> TapBody:
        """Load the signed tap behind a transaction."""
        return decode_tap(self.body(tx.log, tx.seq, tx.entry_id))

    def corroborated_history(self, account: WristbandAccount) -> Sequence[Transaction]:
        """Return the history by which standing updates and online checks judge a record, as a bar does."""
        return corroborated_history(account, lambda log: self.contexts[log].is_revoked)

    def open_log(self, log_id: bytes, genesis: Genesis) -> LedgerLog:
        """Add a log whose genesis and first batch have been validated."""
        log = self._register(len(self.by_id) + 1, log_id, genesis)
        self.mark_changed(log)
        if (forked_from := self._forked.get(log_id)) is not None:
            self.distrust(log, forked_from)
        return log

    def link(self, log: LedgerLog) -> list[LedgerLog]:
        """Follow chained revocations through a new log's genesis. Return the logs whose cutoff has changed."""
        return [self.by_id[log_id] for log_id in self.trust.link(log.log_id, log.genesis)]

    def record_early_fork(self, log_id: bytes, from_seq: int) -> None:
        """Remember a proven fork until its log arrives."""
        if from_seq < self._forked.get(log_id, from_seq + 1):
            self._forked[log_id] = from_seq
            self._rows.keep(ForkedRow(log_id, from_seq))

    def advance(self, log: LedgerLog, head: BranchHead, new_entries: int) -> None:
        """Save a new or advanced head after `new_entries` entries were stored."""
        if head not in log.heads:
            log.heads.append(head)
        log.entries += new_entries
        self.write_head(log, head)
        self.mark_changed(log)

    def write_head(self, log: LedgerLog, head: BranchHead) -> None:
        position = head.position
        self._rows.keep(
            HeadRow(log.number, head.branch, position.seq, position.id, head.sum_minor, head.verified_up_to)
        )

    def mark_changed(self, log: LedgerLog) -> None:
        """Assign the next change number, so that gateways fetch the log's acknowledgements again."""
        self.changes = log.changed = self.changes + 1
        self.by_number[log.number] = self.by_number.pop(log.number, log)
        self._write(log)

    def changed_since(self, since: int) -> list[LedgerLog]:
        """Return the logs with a later change number, oldest change first, without visiting the others."""
        return list(takewhile(lambda log: log.changed > since, reversed(self.by_number.values())))[::-1]

    def distrust(self, log: LedgerLog, from_seq: int) -> bool:
        """Distrust a log from `from_seq` on. Return False if it already was untrusted there."""
        previous = self.trust.contested_from(log.log_id)
        if previous is not None and previous <= from_seq:
            return False
        self.trust.contest(log.log_id, from_seq)
        self._write(log)
        return True

    def _write(self, log: LedgerLog) -> None:
        contested_from = self.trust.contested_from(log.log_id)
        row = LogRow(log.number, log.log_id, log.genesis.entry, contested_from, log.entries, log.changed)
        self._rows.keep(row)

    def is_fully_trusted(self, log: LedgerLog) -> bool:
        """True if the log has no known fork or bad signature, and its device is not revoked."""
        return self.trust.contested_from(log.log_id) is None and log.certificate.serial not in self.trust.revocations

    def count_entries(self) -> int:
        return sum(log.entries for log in self.by_id.values())

    def track_if_revoked(self, log: LedgerLog, first_seq: int, prev: bytes, ids: list[bytes]) -> bool:
        """Index a revoked device's new entries, which may link older ones to its cutoff. Return True if revoked."""
        if log.certificate.serial not in self.trust.revocations:
            return False
        self.trust.hold(log.log_id, first_seq, prev, ids)
        return True

    def revoke(self, statement: RevocationStatement) -> list[LedgerLog]:
        """Apply a verified revocation, and return the revoked device's logs."""
        was_revoked = statement.serial in self.trust.revocations
        self.trust.revoke(statement)
        logs = [log for log in self.by_id.values() if log.certificate.serial == statement.serial]
        for log in () if was_revoked else logs:
            for head in log.heads:
                chain = self.chain(log, head.position, 0)
                self.trust.hold(log.log_id, 0, NO_PREV, [entry_id for entry_id, _ in chain])
        return logs

    def standings_logs(self) -> list[LedgerLog]:
        """Return the logs in which any settlement service has published standing updates."""
        return [log for log in self.by_id.values() if is_standings_log(log.genesis)]

    def revoked_logs(self) -> list[LedgerLog]:
        return [log for log in self.by_id.values() if log.certificate.serial in self.trust.revocations]

    def chain(
        self, log: LedgerLog, tip: Position, first_seq: int, *, entries_max: int = ENTRY_SEQ_MAX
    ) -> list[tuple[bytes, bytes]]:
        """Return up to `entries_max` (id, entry) pairs from `first_seq`, on the branch that ends at `tip`."""
        last_seq = tip.seq if log.is_forked else min(tip.seq, first_seq + entries_max - 1)
        rows = self._rows.entries(log.number, first_seq, last_seq)
        if not log.is_forked and len(rows) == last_seq - first_seq + 1:
            return rows
        by_id = dict(rows)
        backwards = list(_ancestors(by_id, tip.id, tip.seq - first_seq + 1))
        return backwards[::-1][:entries_max]

    def _register(self, number: int, log_id: bytes, genesis: Genesis) -> LedgerLog:
        self.trust.open_log(log_id, genesis.certificate.serial)
        context = LogContext(log_id, author_of(genesis.certificate), genesis.known_heads, self.trust)
        log = self.by_id[log_id] = LedgerLog(number, genesis, context)
        self.contexts[number] = context
        return log


def concerns_sales(genesis: Genesis) -> bool:
    """True for a register's money log, and for a manager's control log, which has the lists that sales refer to."""
    lane, roles = genesis.lane, genesis.certificate.roles
    return bool(roles & SELLING) if lane is Lane.MONEY else lane is Lane.CONTROL and Role.MANAGER in roles


def _missing_entry_error(entry_id: bytes) -> LedgerDamaged:
    return LedgerDamaged(
        f"the ledger is missing entry {entry_id.hex()}, the predecessor of a stored entry: restore a backup"
    )


def _ancestors(by_id: dict[bytes, bytes], tip_id: bytes, count: int) -> Iterator[tuple[bytes, bytes]]:
    entry_id = tip_id
    for _ in range(count):
        data = by_id.get(entry_id)
        if data is None:
            raise _missing_entry_error(entry_id)
        yield entry_id, data
        entry_id = decode_entry(data).prev
