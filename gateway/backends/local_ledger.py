"""The ledger that a device keeps for its backends, with outboxes of changed taps and sales.

Reusing the settlement service's ledger code guarantees that a backend's totals match the service's. Backends with
`accounts+` share one file, and the others another, because their balances and losses differ. The files are disposable:
if one is lost, the logs are posted and delivered again.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from gateway.backends.cursors import Change
from gateway.backends.event import build_event
from gateway.backends.outbox import BackendOutbox, OutboxChange
from gateway.backends.sale_event import AnyEvent
from gateway.backends.sale_outbox import SaleChange, SaleOutbox
from gateway.backends.webhook import encode_events
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rebuild import CARRY_OVER_GENERATION, POSTING_GENERATION, TAP_GENERATION
from gateway.settlement.accounting.revisions import WristbandHistory, wristband_revision
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import close, open_database, open_read_only, select, transaction
from gateway.upstreams.addresses import is_sales_key
from mesh.core.certificate import VenueRoot, parse_device_certificate
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.core.log_flags import is_decision_log
from mesh.errors import LocalError, PeerError, StorageError
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.shell.system.wal import durability_pragmas
from mesh.values import replace

LOCAL_LEDGER_FILE: Final = "backends.db"
ACCOUNTS_LEDGER_FILE: Final = "backends-accounts.db"
NO_CURSOR: Final = -1


@dataclass(frozen=True, slots=True)
class OutboxPage:
    """The changes for one request to a backend, and their events."""

    since: int
    """The backend's cursor when the page was read, or `NO_CURSOR` if delivery must not advance it."""
    changes: Sequence[Change] = ()
    events: Sequence[AnyEvent] = ()
    document: VenueConfig | None = None
    """The venue configuration. While it is None the currency is unknown, so the page is empty."""


class LocalLedger(SqliteLedger):
    """A ledger that writes each tap's posted amount to an outbox. Not thread-safe."""

    posts_bank_payouts = False  # A backend that gets no events for them must not get the losses that they cause.

    def __init__(self, path: Path, root: VenueRoot) -> None:
        super().__init__(path, root)
        # Commits need no fsync: entries lost in a power cut are posted again from the logs.
        self._db.execute(durability_pragmas("NORMAL"))
        self.outbox = BackendOutbox(self._db)
        self._names = DeviceNames(self._rows, self._logs)
        self._accounts.on_posted = self._enqueue_changes
        self._ingest.dirty.update(self._ingest.claims)  # No rebuild queues what an earlier version only stored.

    @cached_property
    def sales(self) -> SaleOutbox:
        """The outbox of sales. Its tables are created when a backend first asks for sales."""
        return SaleOutbox(self._db, self._rows, self._logs, self.root.venue_id)

    @property
    def stored_logs(self) -> Collection[LedgerLog]:
        return self._logs.by_id.values()

    def outbox_of(self, address: str) -> BackendOutbox | SaleOutbox:
        """Return the outbox in which a backend has this key."""
        return self.sales if is_sales_key(address) else self.outbox

    def next_page(self, address: str, limit: int) -> OutboxPage:
        """Return up to `limit` of the events queued for a backend."""
        outbox = self.outbox_of(address)
        return self._page(outbox.cursor(address), outbox.queued(address, limit))

    def next_dead_letter(self, address: str, after: int) -> OutboxPage:
        """Return the backend's first dead letter after change `after`. Delivering it moves no cursor."""
        return self._page(NO_CURSOR, self.outbox_of(address).next_dead_letter(address, after))

    def sample(self, address: str, fraction: float) -> OutboxPage:
        """Return one event from `fraction` of the way along the queue: 0 is the last one delivered, 1 the newest."""
        outbox = self.outbox_of(address)
        cursor = outbox.cursor(address)
        change = cursor + round(fraction * (outbox.newest - cursor))
        return self._page(NO_CURSOR, outbox.newest_up_to(address, change))

    def mark_delivered(self, address: str, page: OutboxPage, checkpoint: str = "") -> None:
        """Record that the backend committed a page, with the checkpoint that it returned."""
        self.outbox_of(address).mark_delivered(address, page.since, page.changes, checkpoint)

    def add_dead_letter(self, address: str, page: OutboxPage, error: str) -> None:
        """Record that the backend rejected a page with a single event."""
        (change,) = page.changes
        assert page.document is not None, "a page with an event has the venue configuration"
        payload = encode_events(page.document, page.events)
        self.outbox_of(address).add_dead_letter(address, page.since, change.number, change.id, error, payload)

    def _page(self, since: int, changes: Sequence[OutboxChange | SaleChange]) -> OutboxPage:
        config = self.document()
        if config is None:
            return OutboxPage(since)
        logs, names = self._logs.by_number, self._names.by_serial
        events = [
            change.event
            if isinstance(change, SaleChange)
            else build_event(change.posted, change.entry, logs[change.posted.log], self.root.venue_id, names)
            for change in changes
        ]
        return OutboxPage(since, changes, events, config)

    def _enqueue_changes(
        self, independent: Mapping[bytes, Sequence[Transaction]], recomputed: Collection[bytes]
    ) -> None:
        """Queue independent taps singly, and all taps of any wristband whose other amounts may have changed."""
        aborts, loss_candidates = self._ingest.aborts.of_record, self.outbox.loss_candidates
        affected = {
            wristband
            for wristband, taps in independent.items()
            if wristband in loss_candidates or any(tx.consumed in aborts for tx in taps)
        }
        self.outbox.enqueue_independent(
            {wristband: taps for wristband, taps in independent.items() if wristband not in affected}
        )
        affected.update(recomputed, self.outbox.wristbands_consuming(self._ingest.aborted_records))
        for wristband in sorted(self._accounts.with_linked(affected)):
            linked = map(self._history, self._accounts.with_linked([wristband]) - {wristband})
            history = replace(self._history(wristband), linked_revision=sum(map(wristband_revision, linked)))
            self.outbox.enqueue_wristband(history, self._names.by_serial)

    def _history(self, wristband: bytes) -> WristbandHistory:
        return replace(self.reports.card(wristband), payout_entries=self._ingest.payouts.positions(wristband))


class AccountsLedger(LocalLedger):
    """Also posts and queues bank payouts and adjustments."""

    posts_bank_payouts = True

    def __init__(self, path: Path, root: VenueRoot) -> None:
        super().__init__(path, root)
        self._names.update()
        self._unnamed: dict[int, set[bytes]] = {}
        """The adjusted wristbands to queue again once the device with this serial is known."""

    def _enqueue_changes(
        self, independent: Mapping[bytes, Sequence[Transaction]], recomputed: Collection[bytes]
    ) -> None:
        names = self._names.by_serial
        for wristband in recomputed:
            for signed in signed_adjustments(self._ingest.claims.get(wristband, ())):
                if (serial := signed.body.serial) is not None and serial not in names:
                    self._unnamed.setdefault(serial, set()).add(wristband)
        if self._unnamed:
            self._names.update()
        named = map(self._unnamed.pop, self._unnamed.keys() & names.keys())
        super()._enqueue_changes(independent, set(recomputed).union(*named))


def local_ledger_files(directory: Path) -> list[Path]:
    return [directory / LOCAL_LEDGER_FILE, directory / ACCOUNTS_LEDGER_FILE]


def open_local_ledger(path: Path, root: VenueRoot) -> LocalLedger:
    """Open the ledger, recreating it if it is damaged or if its generation posts taps differently."""
    generation = _stored_generation(path, root)
    has_accounts = path.name == ACCOUNTS_LEDGER_FILE
    oldest = CARRY_OVER_GENERATION if has_accounts else TAP_GENERATION
    if generation is not None and oldest <= generation < POSTING_GENERATION:
        _adopt_current_generation(path, root)
    elif path.exists() and generation != POSTING_GENERATION:
        discard_local_ledger(path)
    return AccountsLedger(path, root) if has_accounts else LocalLedger(path, root)


def discard_local_ledger(path: Path) -> None:
    try:
        for name in (path, Path(f"{path}-wal"), Path(f"{path}-shm")):
            name.unlink(missing_ok=True)
    except OSError as error:
        raise StorageError(f"{path} is damaged and cannot be deleted ({error.strerror}): move it away") from error


def _stored_generation(path: Path, root: VenueRoot) -> int | None:
    """Return the ledger's posting generation, or None if the file is missing or unusable."""
    try:
        with closing(open_read_only(path, root.venue_id)) as db:
            return next((number for (number,) in select(db, "SELECT number FROM rules")), None)
    except LocalError, StorageError:
        return None


def _adopt_current_generation(path: Path, root: VenueRoot) -> None:
    """Avoid a rebuild that would change only what this file ignores, or recomputes at every start."""
    db = open_database(path, root.venue_id)
    try:
        with transaction(db):
            db.execute("UPDATE rules SET number = ?", (POSTING_GENERATION,))
    finally:
        close(db)


class DeviceNames:
    """The names of the devices that adjustments refer to. A device that died before its first sync has no log."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows, self._logs = rows, logs
        self._next_seq: dict[int, int] = {}
        self.by_serial: dict[int, str] = {}

    def update(self) -> None:
        """Read the logs' own certificates, and those that managers have published since the last call."""
        for log in self._logs.by_id.values():
            self.by_serial[log.certificate.serial] = log.certificate.name
            if is_decision_log(log.genesis):
                for _, data in self._rows.entries(log.number, self._next_seq.get(log.number, 0)):
                    entry = decode_entry(data)
                    self._next_seq[log.number] = entry.seq + 1
                    if entry.kind == Kind.DEVICE:
                        with suppress(PeerError):
                            device = parse_device_certificate(entry.body, self._logs.root)
                            self.by_serial[device.serial] = device.name
