"""Every view that a device keeps, and which of them an entry of which lane and kind goes to.

One dispatch for whoever folds (a device, a start from the disk, the simulator): a new kind is a new line here.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from contextlib import AbstractContextManager, nullcontext

from mesh.core.bundle_key import may_hold_card_key
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.catalogue import decode_catalogue
from mesh.entries.rules import RULES_INITIAL, RULES_WRITERS
from mesh.entries.staff import decode_staff
from mesh.views.config.document import VenueConfig, VenueConfigView
from mesh.views.lists.catalogue import CatalogueView
from mesh.views.lists.staff import StaffView
from mesh.views.lists.stock import StockView
from mesh.views.membership.bundle_keys import BundleKeysView
from mesh.views.membership.devices import DevicesView
from mesh.views.membership.rules_version import RulesView
from mesh.views.membership.trust import TrustView
from mesh.views.monitoring.couriers import PickupsView
from mesh.views.monitoring.open_bars import OpenBarsView
from mesh.views.monitoring.shutdowns import ShutdownsView
from mesh.views.register.vouchers import VouchersView
from mesh.views.settlement.acknowledgements import AcknowledgementsView
from mesh.views.settlement.fiscal_acknowledgements import FiscalAcknowledgementsView
from mesh.views.settlement.online_checks import OnlineChecksView
from mesh.views.wristbands.caps import TillTotalsView
from mesh.views.wristbands.view import InternPool, WristbandsView


class DeviceViews:
    """What the merged logs mean, as far as they are held."""

    def __init__(
        self, root: VenueRoot, sharing: InternPool | None = None, *, own_logs: AbstractSet[bytes] = frozenset()
    ) -> None:
        """`own_logs` are those that receipts are looked at for; the set is watched, not copied."""
        self.own_logs = own_logs
        self.trust = TrustView()
        self.cards = WristbandsView(self.trust, sharing)
        self.cash = TillTotalsView()
        self.venue = VenueConfigView(self.trust)
        self.devices = DevicesView(root)
        self.bundle_keys = BundleKeysView(self.trust)
        self.card_keys = BundleKeysView(self.trust, may_hold_card_key)
        self.card_mac_key: Callable[[VenueConfig], bytes | None] = lambda document: document.card_mac_key
        """The key for records on small chips, or None. A device sets what opens its box of it."""
        self.receipts = AcknowledgementsView(root, own_logs, self.trust)
        self.checks = OnlineChecksView(root, self.trust)
        self.fiscal_marks = FiscalAcknowledgementsView(root, self.trust.revocations.__contains__)
        self.ends = ShutdownsView()
        self.carried = PickupsView()
        self.catalogue = CatalogueView(decode_catalogue, self.trust)
        self.staff = StaffView(decode_staff, self.trust)
        self.stock = StockView(self.trust)
        self.vouchers = VouchersView(self.trust)
        self.open_bars = OpenBarsView()
        self.rules = RulesView()
        self._published_by_managers: dict[int, Callable[[bytes, int, bytes, frozenset[Role], bytes], object]] = {
            Kind.VENUE_CHANGE: self.venue.fold,
            Kind.CATALOGUE: self.catalogue.fold,
            Kind.STAFF: self.staff.fold,
            Kind.STOCK: self.stock.fold,
            Kind.BUNDLE_KEY: self.bundle_keys.fold,
            Kind.CARD_KEY: self.card_keys.fold,
        }
        self.cards.rules = self.money_rules
        self.cards.judged = self.cash.fold
        self.changing: AbstractContextManager[object] = nullcontext()
        """Entered while entries are folded, and to look at several views at once. Who has threads puts a lock here."""

    def fold(self, run: EntryBatch, genesis: Genesis, contested_from: int | None) -> list[bytes]:
        """Fold one run; returns the cards that have a conflict now and had none before.

        `contested_from` is what the node says of this log so far (:attr:`mesh.replication.node.Node.untrusted_from`).
        """
        if run.first_seq == 0:
            self.cards.open_log(run.log_id, genesis)  # which also tells the view of trust
            self.devices.add(genesis.certificate)
            self.ends.open_log(run.log_id, genesis)
            self.cash.open_log(run.log_id, genesis.certificate)
            if contested_from is not None:
                self.cards.contest(run.log_id, contested_from)
        self.open_bars.fold(run, genesis)
        if genesis.lane is Lane.MONEY:
            if genesis.certificate.roles & SELLING:
                self.vouchers.fold(run)
            return self.cards.fold(run)
        self.trust.fold(run)
        if genesis.lane is Lane.CONTROL:
            self._fold_control(run, genesis)
        return []

    def money_rules(self) -> int:
        """The rules of money that the event goes by."""
        document = self.venue.document()
        return RULES_INITIAL if document is None else document.rules

    def contest(self, log_id: bytes, genesis: Genesis, from_seq: int) -> list[bytes]:
        """Count nothing of a log from `from_seq` on; returns the cards that have a conflict now and had none before."""
        self.cards.open_log(log_id, genesis)
        return self.cards.contest(log_id, from_seq)

    def _fold_control(self, run: EntryBatch, genesis: Genesis) -> None:
        for seq, (fields, identifier) in enumerate(zip(run.fields, run.ids, strict=True), run.first_seq):
            body = fields[6]
            assert isinstance(body, bytes)
            match fields[5]:
                case int(kind) if kind in self._published_by_managers:
                    self._published_by_managers[kind](run.log_id, seq, identifier, genesis.certificate.roles, body)
                case Kind.RECEIPT:
                    self.receipts.fold(body, carrier=run.log_id)
                case Kind.SUCCESSION:
                    self.receipts.fold_succession(body)
                case Kind.CHECK_ANSWER:
                    self.checks.fold(body)
                case Kind.FISCAL_MARK:
                    self.fiscal_marks.fold(body)
                case Kind.END:
                    self.ends.fold(run.log_id, seq, identifier, genesis.certificate, body)
                case Kind.RULES if genesis.certificate.roles & RULES_WRITERS:
                    self.rules.fold(genesis.certificate, body)
                case Kind.CARRIED:
                    time_ms = fields[4]
                    assert isinstance(time_ms, int)
                    self.carried.fold(body, time_ms)
                case Kind.DEVICE if Role.MANAGER in genesis.certificate.roles:
                    self.devices.fold(body)
