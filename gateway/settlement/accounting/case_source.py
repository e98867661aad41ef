"""A ledger as a `mesh.payments.views.wristbands.cases.CaseSource`. No I/O."""

from collections.abc import Iterable
from functools import cached_property

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.register.sales import product_names
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.use_after_block import NO_DOUBTS, Doubts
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

    def blocked_ms(self, card: bytes) -> None:
        """No balance depends on a block, and the ledger drafts no decisions."""

    def doubts(self, card: bytes) -> Doubts:
        return NO_DOUBTS

    def is_replaced_by_override(self, card: bytes) -> bool:
        return False

    def genesis(self, log: int) -> Genesis:
        return self._geneses[log]

    def entries_at(self, log: int, seq: int, last_seq: int | None = None) -> Iterable[Entry]:
        return (decode_entry(data) for _, data in self._rows.entries(log, seq, last_seq or seq))

    def product_name(self, catalogue: bytes, product: int) -> str:
        return self._product_names(catalogue, product)

    def wristband_source(self, devices: DevicesView | None = None) -> WristbandSource:
        wristbands = self._accounts.wristbands()
        return WristbandSource(wristbands, devices or self.devices, wristbands.load_tap)

    def authors(self) -> DevicesView:
        return self._logs.authors()

    @cached_property
    def devices(self) -> DevicesView:
        """Includes the devices that never synced, for which the managers' logs are read."""
        devices = self.authors()
        for _, entry in self._logs.manager_entries({Kind.DEVICE}):
            devices.fold(entry.body)
        return devices
