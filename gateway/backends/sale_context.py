"""Looks up the facts about a sale that are not in its entry: rounding, cashier, product names and taps.

The entries that state these facts may arrive after the sale. A lookup therefore also names the *subjects* that it waits
for, and :meth:`SaleContextIndex.add` returns the subject of each new entry. Trust does not affect a sale, as in the
settlement service's reports (docs/spec/sales.md), except that it decides between two names of one cashier.
"""

from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from itertools import chain
from typing import Final, NamedTuple

import apsw

from gateway.backends.sale_event import Evidence, SaleContext
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.storage.database import select
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import KNOWN_HEADS_MAX
from mesh.payments.entries.catalogue import CATALOGUE
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody
from mesh.payments.entries.staff import STAFF, decode_staff
from mesh.payments.entries.supplement import SUPPLEMENT, Supplement
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.till import TILL
from mesh.payments.views.lists.staff import StaffView, cashier_names

CONTEXT_TABLES: Final = """
CREATE TABLE IF NOT EXISTS till_entry (
    log INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, cashier INTEGER NOT NULL, PRIMARY KEY (log, seq, id)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS staff_entry (id BLOB PRIMARY KEY, log_id BLOB NOT NULL, seq INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS cashier (number INTEGER PRIMARY KEY, name TEXT NOT NULL, evidence INTEGER NOT NULL);
"""


def log_order(log: LedgerLog) -> tuple[int, int, bytes]:
    """Return the key that sorts a register's logs oldest first, whichever of its other logs have arrived."""
    earlier = len(log.genesis.known_heads)
    return earlier, log.genesis.time_ms if earlier == KNOWN_HEADS_MAX else 0, log.log_id


class ContextLookup(NamedTuple):
    """A sale's context, its evidence, and the subjects of the entries that would add to it."""

    context: SaleContext
    evidence: Evidence
    subjects: set[bytes]


class SaleContextIndex:
    """An index of the entries that sales refer to. Writes join the caller's transaction."""

    def __init__(self, db: apsw.Connection, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._db = db
        self._rows = rows
        self._logs = logs
        self._product_names: dict[bytes, dict[int, str]] = {}
        self._cashiers = {number: (name, evidence) for number, name, evidence in select(db, "SELECT * FROM cashier")}
        self._staff = StaffView(decode_staff, logs.trust)
        self._staff_entries: set[tuple[bytes, int, bytes]] = set()
        self._named_with: int | None = None
        """The staff evidence from which `_cashiers` was computed."""
        for entry_id, log_id, seq in select(db, "SELECT id, log_id, seq FROM staff_entry"):
            log = logs.by_id[log_id]
            self._fold_staff(log, seq, entry_id, logs.body(log.number, seq, entry_id))

    # -- Indexing --------------------------------------------------------------------------------------------------

    def add(self, log: LedgerLog, entry: Entry) -> bytes | None:
        """Idempotently index an entry, and return its subject if a sale could be waiting for it."""
        valid = (entry.body, log.genesis, self._logs.root)
        with suppress(PeerError):  # An invalid entry has no effect.
            match entry.kind:
                case Kind.TAP:
                    return b"tap" + decode_tap(entry.body).tap_id
                case Kind.CATALOGUE:
                    return b"catalogue" + CATALOGUE.read_valid(*valid).digest
                case Kind.TILL:
                    row = (log.number, entry.seq, entry.id, TILL.read_valid(*valid).cashier)
                    self._db.execute("INSERT OR IGNORE INTO till_entry VALUES (?, ?, ?, ?)", row)
                    return _till_subject(log)
                case Kind.STAFF:
                    STAFF.read_valid(*valid)
                    position = (entry.id, log.log_id, entry.seq)
                    self._db.execute("INSERT OR IGNORE INTO staff_entry VALUES (?, ?, ?)", position)
                    self._fold_staff(log, entry.seq, entry.id, entry.body)
                case _:
                    pass
        return None

    def _fold_staff(self, log: LedgerLog, seq: int, entry_id: bytes, body: bytes) -> None:
        self._staff.fold(log.log_id, seq, entry_id, log.certificate.roles, body)
        self._staff_entries.add((log.log_id, seq, entry_id))

    @property
    def has_outdated_names(self) -> bool:
        """True if :meth:`update_cashier_names` has work to do."""
        return bool(self._staff_entries) and self._named_with != self._staff_evidence()

    def update_cashier_names(self) -> list[int]:
        """Apply new staff lists and revocations. Return the cashiers whose sales need a new revision."""
        lists, self._named_with = self._staff.known(), self._staff_evidence()
        spellings: defaultdict[int, set[str]] = defaultdict(set)
        for cashier in (cashier for staff in lists for cashier in staff.cashiers):
            spellings[cashier.number].add(cashier.name)
        # A number with only one name depends on no particular list, so republishing the list resends nothing.
        cashiers = {
            number: (name, self._named_with if len(spellings[number]) > 1 else 1)
            for number, name in cashier_names(lists).items()
        }
        changed = [number for number, named in cashiers.items() if self._cashiers.get(number) != named]
        rows = [(number, *cashiers[number]) for number in changed]
        self._db.executemany("INSERT OR REPLACE INTO cashier VALUES (?, ?, ?)", rows)
        self._cashiers = cashiers
        return changed

    def _staff_evidence(self) -> int:
        return sum(1 + self._logs.trust.revision(*position) for position in self._staff_entries)

    # -- Lookups ---------------------------------------------------------------------------------------------------

    def look_up(self, log: LedgerLog, entry: Entry, sale: SaleBody, repeats: int) -> ContextLookup:
        """Return a sale's context, as far as the stored entries state it."""
        supplement, digest = self._supplement(log, entry), sale.order.catalogue
        cashier, tills, subjects = sale.order.cashier, list[int](), set[bytes]()
        if sale.about and supplement is not None:
            cashier = supplement.cashier
        elif sale.about:
            tills = self._earlier_till_cashiers(log, entry.seq)
            cashier = tills[-1] if tills else cashier
            subjects.add(_till_subject(log))
        name, name_evidence = self._cashiers.get(cashier, (None, 0))
        has_catalogue = bool(self.product_names(digest))
        if digest and not has_catalogue:
            subjects.add(b"catalogue" + digest)
        taps = [tender.reference for tender in sale.tenders if tender.kind is PaymentMethod.WRISTBAND]
        paid_by = {tap_id: wristband for tap_id in taps if (wristband := self._wristband(log, tap_id))}
        subjects.update(b"tap" + tap_id for tap_id in taps if tap_id not in paid_by)
        wristbands = tuple(paid_by.get(tap_id, b"") for tap_id in taps)
        context = SaleContext(supplement.rounding_minor if supplement else 0, cashier, name, has_catalogue, wristbands)
        evidence = Evidence(repeats, len(tills), name_evidence + has_catalogue + len(paid_by))
        return ContextLookup(context, evidence, subjects)

    def product_names(self, digest: bytes) -> Mapping[int, str]:
        """Return the names in the price list with this digest, or none if it has not arrived."""
        if digest and digest not in self._product_names and (catalogue := self._logs.catalogue.named(digest.hex())):
            self._product_names[digest] = {product.number: product.name for product in catalogue.products}
        return self._product_names.get(digest, {})

    def _supplement(self, log: LedgerLog, entry: Entry) -> Supplement | None:
        previous = decode_entry(dict(self._rows.entries(log.number, entry.seq - 1, entry.seq - 1))[entry.prev])
        if previous.kind == Kind.SUPPLEMENT:
            with suppress(PeerError):
                return SUPPLEMENT.read_valid(previous.body, log.genesis, self._logs.root)
        return None

    def _earlier_till_cashiers(self, log: LedgerLog, seq: int) -> list[int]:
        """Return the cashier of each TILL entry that the register wrote before this position, oldest first."""
        query = "SELECT seq, cashier FROM till_entry WHERE log = ? ORDER BY seq, id"
        return [
            cashier
            for earlier in self._logs_up_to(log)
            for till_seq, cashier in select(self._db, query, (earlier.number,))
            if earlier is not log or till_seq < seq
        ]

    def _wristband(self, log: LedgerLog, tap_id: bytes) -> bytes | None:
        """Return the wristband of a tap. If the register restarted during the order, the tap is in an earlier log."""
        if wristbands := self._rows.cards_of_tap(log.number, tap_id):
            return min(wristbands)
        found = (self._rows.cards_of_tap(earlier.number, tap_id) for earlier in self._logs_up_to(log))
        return min(chain.from_iterable(found), default=None)

    def _logs_up_to(self, log: LedgerLog) -> list[LedgerLog]:
        """Return the register's money logs, from the oldest to `log`."""
        own = (self._logs.by_id[log_id] for log_id in self._logs.trust.logs_of(log.certificate.serial))
        ordered = sorted((other for other in own if other.lane is Lane.MONEY), key=log_order)
        return [other for other in ordered if log_order(other) <= log_order(log)]


def _till_subject(log: LedgerLog) -> bytes:
    return b"till" + str(log.certificate.serial).encode()
