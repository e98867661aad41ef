"""A ledger as a `mesh.payments.views.wristbands.cases.CaseSource`. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache, cached_property

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.register.sales import product_names
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.witnesses import WristbandSource


class LedgerCases:
    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts) -> None:
        self._rows, self._logs, self._accounts = rows, logs, accounts
        self._product_names = product_names(logs.catalogue.known())
        self.root, self.document = logs.root, logs.document.document
        self._geneses = {log.number: log.genesis for log in logs.by_id.values()}

    def disputed_wristbands(self) -> Iterable[bytes]:
        return self._rows.prefetch_taps(self._accounts.disputed())

    def wristbands(self) -> Iterable[bytes]:
        return {card for log in self._geneses for card in self._rows.cards_of_log(log, 0)}

    def account(self, card: bytes) -> WristbandAccount:
        return self._accounts.account(card)

    def has_gaps(self, card: bytes) -> bool:
        return self._accounts.history(card)[1].has_holes

    def genesis(self, log: int) -> Genesis:
        return self._geneses[log]

    def entries_at(self, log: int, seq: int, last_seq: int | None = None) -> Iterable[Entry]:
        return (decode_entry(data) for _, data in self._rows.entries(log, seq, last_seq or seq))

    def product_name(self, catalogue: bytes, product: int) -> str:
        return self._product_names(catalogue, product)

    def wristband_source(self, devices: DevicesView | None = None) -> WristbandSource:
        wristbands = _LedgerWristbands(self._rows, self._logs, self._accounts)
        return WristbandSource(wristbands, devices or self.devices, wristbands.load_tap)

    def authors(self) -> DevicesView:
        """Return the devices that have a log here."""
        devices = DevicesView(self.root)
        for genesis in self._geneses.values():
            devices.add(genesis.certificate)
        return devices

    @cached_property
    def devices(self) -> DevicesView:
        """Includes the devices that never synced, for which the managers' logs are read."""
        devices = self.authors()
        for _, entry in self._logs.manager_entries({Kind.DEVICE}):
            devices.fold(entry.body)
        return devices


class _LedgerWristbands:
    """The ledger as `mesh.payments.views.wristbands.witnesses.Wristbands`. Valid until the ledger changes."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, accounts: WristbandAccounts) -> None:
        self._rows, self._logs, self._accounts, self.trust = rows, logs, accounts, logs.trust
        self._history, self.load_tap = cache(accounts.history), cache(logs.tap)
        self.rules = logs.rules_version

    def account(self, card: bytes) -> WristbandAccount:
        return self._history(card)[1].account

    def predecessors(self, card: bytes) -> list[WristbandAccount]:
        if all(tx.operation != Operation.REISSUE for tx in self.account(card).counted):
            return []
        return ReissueTracker(self._rows, self._logs, ()).predecessors(card, self.account)

    def replaced_by_reissue(self, card: bytes) -> frozenset[bytes]:
        reissues = (tx for tx in self._history(card)[0] if tx.operation == Operation.REISSUE)
        return frozenset(decode_record(self.load_tap(tx).about).card for tx in reissues)

    def time_ms(self, card: bytes, txn: Transaction) -> int:
        stored = self._rows.entries(txn.log, txn.seq, txn.seq)
        return next(decode_entry(data).time_ms for entry_id, data in stored if entry_id.startswith(txn.entry_id))

    def taps(self, card: bytes) -> list[tuple[Transaction, bytes]]:
        return [(tx, self.load_tap(tx).written[:RECORD_BYTES]) for tx in self._history(card)[0]]

    def trusted_records(self, card: bytes) -> set[bytes]:
        return {
            written
            for tx, written in self.taps(card)
            if tx.operation != MOVED_AWAY and not self._logs.contexts[tx.log].is_contested(tx.seq, tx.entry_id)
        }

    def seen_records(self, card: bytes) -> list[bytes]:
        return self._accounts.seen_records(card)

    def given_up_by(self, written: bytes) -> set[bytes]:
        return self._accounts.aborted_by(written)
