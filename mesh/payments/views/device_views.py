"""All views of one device, and the routing of log entries to them.

Running devices, start-up replay and the simulator all fold through :class:`DeviceViews`. A new view of control entries
needs an attribute there, and a row in `_REPLAYED_FOLDS` or, if its entries are frequent, in `_TABLE_FOLDS`.
"""

from collections.abc import Callable, Sequence
from collections.abc import Set as AbstractSet
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Final, NamedTuple

from mesh.core.bundle_key import may_hold_card_key
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import stated_night
from mesh.core.revocation import RevocationStatement
from mesh.core.tables import Tables
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.catalogue import decode_catalogue
from mesh.payments.entries.fields import KIND
from mesh.payments.entries.rules import RULES_INITIAL, RULES_WRITERS
from mesh.payments.entries.staff import decode_staff
from mesh.payments.entries.tap_body import TapValues
from mesh.payments.entries.tap_validation import TapValidation
from mesh.payments.entries.trader import Assignment, decode_assignment
from mesh.payments.formats.chip_keys import ChipKeys, may_hold_chip_keys
from mesh.payments.formats.format_history import ArchiveFormat
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.document import VenueConfig, VenueConfigView
from mesh.payments.views.giveaways.deposits import DepositsView
from mesh.payments.views.giveaways.view import GiveawaysView
from mesh.payments.views.lists.catalogue import CatalogueView
from mesh.payments.views.lists.published import ManagerRecords
from mesh.payments.views.lists.sold_out import SoldOutView
from mesh.payments.views.lists.staff import StaffView
from mesh.payments.views.lists.stock import StockView
from mesh.payments.views.lists.takings import TakingsView
from mesh.payments.views.lists.unattributed import UnattributedView
from mesh.payments.views.membership.bundle_keys import BundleKeysView
from mesh.payments.views.membership.devices import DevicesView
from mesh.payments.views.membership.returns import DeviceReturnsView
from mesh.payments.views.membership.rules_version import RulesView
from mesh.payments.views.monitoring.backends import BackendsView
from mesh.payments.views.monitoring.cap_renewals import CapRenewals
from mesh.payments.views.monitoring.closes import NIGHT_KINDS, ClosesView, Signed
from mesh.payments.views.monitoring.confirmations import ConfirmationsView
from mesh.payments.views.monitoring.couriers import PickupsView
from mesh.payments.views.monitoring.health import HealthView
from mesh.payments.views.monitoring.heartbeats import HeartbeatsView
from mesh.payments.views.monitoring.latency import TapDurationsView
from mesh.payments.views.monitoring.list_updates import ListUpdatesView
from mesh.payments.views.monitoring.open_bars import OpenBarsView
from mesh.payments.views.monitoring.priority_entries import PriorityEntriesView
from mesh.payments.views.monitoring.shutdowns import ShutdownsView
from mesh.payments.views.monitoring.urgent_updates import UrgentUpdatesView
from mesh.payments.views.register.card_refunds import CardRefundsView
from mesh.payments.views.register.kept_top_ups import KeptTopUpsView
from mesh.payments.views.register.overrides import OverridesView
from mesh.payments.views.register.vouchers import VouchersView
from mesh.payments.views.sales.running_totals import RunningTotalsView
from mesh.payments.views.settlement.acknowledgements import AcknowledgementsView
from mesh.payments.views.settlement.approvals import ApprovalsView
from mesh.payments.views.settlement.fiscal_acknowledgements import FiscalAcknowledgementsView
from mesh.payments.views.settlement.online_checks import OnlineChecksView
from mesh.payments.views.settlement.standings import StandingsView
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.blocks import BlocksView
from mesh.payments.views.wristbands.caps import TillTotalsView
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS
from mesh.payments.views.wristbands.published_proofs import PublishedProofsView
from mesh.payments.views.wristbands.view import InternPool, WristbandsView
from mesh.replication.trust import TrustView


class DeviceViews:
    """The state derived from all logs that a device stores: the payment system's `mesh.ports.Application`.

    Acknowledgements of `own_logs` are verified on arrival. That set is not copied, so the caller can add to it later.
    """

    def __init__(  # noqa: PLR0915  (one for each view)
        self,
        root: VenueRoot,
        sharing: InternPool | None = None,
        *,
        own_logs: AbstractSet[bytes] = frozenset(),
        tables: Tables | None = None,
        archive_format: ArchiveFormat | None = None,
    ) -> None:
        self.tables = tables = Tables() if tables is None else tables
        self.root, self.own_logs = root, own_logs
        self.archive_format = archive_format or ArchiveFormat.latest()
        """How night reports are computed. Only the views of an earlier release's archive have an earlier version."""
        self.trust = TrustView(tables)
        self.cards = WristbandsView(self.trust, sharing, tables, rules=self.money_rules, judged=self._fold_taps)
        self.venue = VenueConfigView(self.trust)
        self.devices = DevicesView(root)
        self.returns = DeviceReturnsView(self.trust)
        self.bundle_keys = BundleKeysView(self.trust)
        self.card_keys = BundleKeysView(self.trust, may_hold_card_key)
        self.card_mac_key: Callable[[VenueConfig], bytes | None] = lambda config: config.card_mac_key
        """Hook that returns the MAC key for small chips, or None. A device replaces it to decrypt its own copy."""
        self.chip_keys = BundleKeysView(self.trust, may_hold_chip_keys)
        self.own_chip_keys: Callable[[], ChipKeys | None] = lambda: None
        """Hook that returns the keys of keyed wristbands. A device replaces it to decrypt its own copies."""
        self.receipts = AcknowledgementsView(root, own_logs, self.trust, tables)
        self.checks = OnlineChecksView(root, self.trust, tables)
        self.standings = StandingsView(self.trust, tables)
        self.approvals = ApprovalsView(self.checks, self.cards, own_logs, tables)
        self.fiscal_marks = FiscalAcknowledgementsView(root, self.trust.revocations.__contains__, tables)
        self.ends = ShutdownsView()
        self.closes = ClosesView(root, self.trust, tables)
        self.renewals = CapRenewals(self.closes, self.trust, self.money_rules)
        self.cash = TillTotalsView(tables, self.renewals.count)
        self.carried = PickupsView(tables)
        self.priority_entries = PriorityEntriesView(tables)
        self.catalogue = CatalogueView(decode_catalogue, self.trust)
        self.sold_out = SoldOutView(self.trust, self.venue, tables)
        self.staff = StaffView(decode_staff, self.trust)
        self.stock = StockView(self.trust)
        self.assignments = ManagerRecords(decode_assignment, Assignment.encode, self.trust)
        self.trader_records: dict[bytes, tuple[bytes, int, Kind, bytes]] = {}
        """The log id, seq, kind and body of each manager's entry about a trader, by entry id. Not validated."""
        self.takings = TakingsView(self.trust)
        self.unattributed = UnattributedView(self.trust)
        self.vouchers = VouchersView(self.trust, tables)
        self.tickets = TicketsView(self.cards, tables)
        self.card_refunds = CardRefundsView(self.trust, tables)
        self.kept_top_ups = KeptTopUpsView(self.cards, tables)
        self.overrides = OverridesView(tables)
        self.giveaways = GiveawaysView(self.trust, tables)
        self.deposits = DepositsView(root, tables)
        self.totals = RunningTotalsView(root, own_logs, tables)
        self.open_bars = OpenBarsView(tables)
        self.heartbeats = HeartbeatsView(self.trust, tables)
        self.health = HealthView(tables)
        self.backends = BackendsView(self.trust, tables)
        self.tap_durations = TapDurationsView(self.trust, tables)
        self.proofs = PublishedProofsView(root, tables)
        self.blocks = BlocksView(self.trust, tables)
        self.urgent_updates = UrgentUpdatesView(root, self.cards, tables, self.tickets, self.blocks)
        self.list_updates = ListUpdatesView(self.trust, self.sold_out)
        self.confirmations = ConfirmationsView(self.trust, tables)
        self.rules = RulesView()
        self.allowance_tills = set[int]()
        """The serials of the tills that know that the event has crew allowances."""
        self.replayed_kinds = REPLAYED_KINDS
        self.bulk_kinds = frozenset({Kind.TICKET_LIST, Kind.PAYOUT_RELEASE})
        self.background_kinds = BACKGROUND_KINDS
        self.on_conflicts: Callable[[Sequence[bytes]], None] = lambda wristbands: None
        """Observer of the results of :meth:`fold`, :meth:`contest` and :meth:`revoke`."""
        self.changing: AbstractContextManager[object] = nullcontext()
        """Callers enter this to fold, or to read several views consistently. Threaded callers replace it with a
        lock.
        """

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Register a log. :meth:`fold` does so at its genesis; call this for the logs that a checkpoint covers."""
        self.cards.open_log(log_id, genesis)  # Also opens the log in `self.trust`.
        self.devices.add(genesis.certificate)
        self.standings.add_author(genesis.certificate)
        self.ends.open_log(log_id, genesis)
        self.closes.open_log(log_id, genesis)
        self.cash.open_log(log_id, genesis.certificate, stated_night(genesis))
        self.deposits.open_log(genesis)
        self.open_bars.open_log(log_id, genesis)
        self.heartbeats.open_log(log_id, genesis)

    def fold(self, run: EntryBatch, genesis: Genesis, contested_from: int | None) -> list[bytes]:
        """Add a batch of entries. Return the ids of the wristbands that have a new conflict.

        `contested_from` is the seq from which the log is untrusted (:attr:`mesh.replication.node.Node.untrusted_from`).
        """
        if run.first_seq == 0:
            self.open_log(run.log_id, genesis)
            if contested_from is not None:
                self.cards.contest(run.log_id, contested_from)
        self.open_bars.fold(run, genesis)
        if genesis.lane is Lane.MONEY:
            if genesis.certificate.roles & SELLING:
                self.vouchers.fold(run)
                self.card_refunds.fold(run)
                self.overrides.fold(run)
                self.giveaways.fold(run, genesis)
                self.deposits.fold(run, genesis)
                self.totals.fold(run, genesis)
                self.closes.fold_money(run)
            if Role.TILL in genesis.certificate.roles:
                self.kept_top_ups.fold(run)
                self.urgent_updates.forget(self.tickets.fold_loads(run))
            self.urgent_updates.fold_aborts(run)
            return self._report(self.cards.fold(run))
        self.trust.fold(run)
        self.receipts.fold_entries(run, genesis)
        if genesis.lane is Lane.CONTROL:
            self.priority_entries.fold(run)
            self.closes.fold_postings(run)
            self.urgent_updates.fold_control(run, genesis)
            self.fold_control(run, genesis)
            if any(fields[KIND] == Kind.VENUE_CHANGE for fields in run.fields):
                # Newer rules can make a stored tap valid, and with it a double spend.
                return self._report(self.cards.look_again())
        else:
            self.heartbeats.fold(run)
            self.health.fold(run, genesis)
            self.backends.fold(run, genesis)
            self.tap_durations.fold(run, genesis)
            self.confirmations.fold(run, genesis)
            self.tickets.fold_acks(run, genesis)
        return []

    def _fold_taps(
        self, log_id: bytes, ids: Sequence[bytes], taps: Sequence[TapValues | None], results: Sequence[TapValidation]
    ) -> None:
        self.cash.fold(log_id, ids, taps, results)
        self.urgent_updates.fold_taps(results)

    def money_rules(self) -> int:
        """Return the event's accounting rules version."""
        config = self.venue.document()
        return RULES_INITIAL if config is None else config.rules

    def has_allowances(self) -> bool:
        """Return True if a till may have given a crew allowance."""
        return bool(self.allowance_tills) and rules_of(self.money_rules()).has_allowances

    def contest(self, log_id: bytes, genesis: Genesis, from_seq: int) -> list[bytes]:
        """Distrust a log from `from_seq` on. Return the ids of the wristbands that have a new conflict."""
        self.cards.open_log(log_id, genesis)
        return self._report(self.cards.contest(log_id, from_seq))

    def revoke(self, statement: RevocationStatement) -> list[bytes]:
        """Apply a revocation. Return the ids of the wristbands that have a new conflict."""
        return self._report(self.cards.revoke(statement))

    def _report(self, conflicted: list[bytes]) -> list[bytes]:
        if conflicted:
            self.on_conflicts(conflicted)
        return conflicted

    def fold_control(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Apply the bodies of control entries. :meth:`fold` does so; call this for a checkpoint's `REPLAYED_KINDS`."""
        self.list_updates.fold(batch, genesis)
        for (_, _, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True):
            if (fold := _CONTROL_FOLDS.get(kind)) is not None:
                fold(self, _ControlEntry(batch.log_id, seq, entry_id, genesis.certificate, time_ms, body))


class _ControlEntry(NamedTuple):
    log_id: bytes
    seq: int
    id: bytes
    author: DeviceCertificate
    time_ms: int
    body: bytes

    @property
    def with_roles(self) -> tuple[bytes, int, bytes, frozenset[Role], bytes]:
        """The arguments for views that check the author's role and revocation cutoff themselves."""
        return self.log_id, self.seq, self.id, self.author.roles, self.body


def _fold_rules(views: DeviceViews, entry: _ControlEntry) -> None:
    if entry.author.roles & RULES_WRITERS:
        views.rules.fold(entry.author, entry.body)


def _fold_allowance_notice(views: DeviceViews, entry: _ControlEntry) -> None:
    if Role.TILL in entry.author.roles and entry.body == NOTICE_BODY:
        views.allowance_tills.add(entry.author.serial)


def _fold_device(views: DeviceViews, entry: _ControlEntry) -> None:
    if Role.MANAGER in entry.author.roles:
        views.devices.fold(entry.body)


def _fold_night(kind: Kind, views: DeviceViews, entry: _ControlEntry) -> None:
    views.closes.fold(kind, Signed(entry.log_id, entry.seq, entry.id, entry.time_ms, entry.body))


def _fold_manager_claim(kind: Kind, views: DeviceViews, entry: _ControlEntry) -> None:
    views.cards.fold_decision(*entry.with_roles, kind, time_ms=entry.time_ms)


def _fold_trader_record(kind: Kind, views: DeviceViews, entry: _ControlEntry) -> None:
    if Role.MANAGER in entry.author.roles:
        views.trader_records[entry.id] = entry.log_id, entry.seq, kind, entry.body
    if kind is Kind.TRADER:
        views.assignments.fold(*entry.with_roles)


def _fold_completion(views: DeviceViews, entry: _ControlEntry) -> None:
    if Role.TILL in entry.author.roles:
        views.cards.fold_top_up_claim(Kind.COMPLETED_TOP_UP, entry.log_id, entry.seq, entry.id, entry.body)


def _fold_payout(kind: Kind, views: DeviceViews, entry: _ControlEntry) -> None:
    views.cards.fold_payout(*entry.with_roles, kind=kind, time_ms=entry.time_ms)


def _fold_end(views: DeviceViews, entry: _ControlEntry) -> None:
    views.ends.fold(entry.log_id, entry.seq, entry.id, entry.author, entry.body)
    _fold_night(Kind.END, views, entry)


def _fold_check_response(views: DeviceViews, entry: _ControlEntry) -> None:
    views.checks.fold(entry.body)
    views.approvals.fold_response(entry.body)


type _Folds = dict[int, Callable[[DeviceViews, _ControlEntry], object]]

_TRADER_KINDS: Final = (Kind.TRADER, Kind.TRADER_PAYMENT, Kind.TRADER_STATEMENT, Kind.ADJUSTED_STATEMENT)
_REPLAYED_FOLDS: Final[_Folds] = {
    Kind.VENUE_CHANGE: lambda views, entry: views.venue.fold(*entry.with_roles),
    Kind.CATALOGUE: lambda views, entry: views.catalogue.fold(*entry.with_roles),
    Kind.STAFF: lambda views, entry: views.staff.fold(*entry.with_roles),
    Kind.SUPERVISORS: lambda views, entry: views.staff.fold_supervisors(
        entry.log_id, entry.seq, entry.author.roles, entry.body
    ),
    Kind.STOCK: lambda views, entry: views.stock.fold_delivery(*entry),
    Kind.STOCK_COUNT: lambda views, entry: views.stock.counts.fold(*entry.with_roles),
    **{kind: partial(_fold_trader_record, kind) for kind in _TRADER_KINDS},
    Kind.TAKINGS: lambda views, entry: views.takings.fold(*entry.with_roles),
    Kind.UNATTRIBUTED: lambda views, entry: views.unattributed.fold(*entry.with_roles),
    Kind.BUNDLE_KEY: lambda views, entry: views.bundle_keys.fold(*entry.with_roles),
    Kind.CARD_KEY: lambda views, entry: views.card_keys.fold(*entry.with_roles),
    Kind.CHIP_KEY: lambda views, entry: views.chip_keys.fold(*entry.with_roles),
    Kind.END: _fold_end,
    **{kind: partial(_fold_night, kind) for kind in NIGHT_KINDS},
    Kind.RULES: _fold_rules,
    Kind.ALLOWANCE_NOTICE: _fold_allowance_notice,
    Kind.DEVICE: _fold_device,
    Kind.DEVICE_RETURN: lambda views, entry: views.returns.fold(*entry.with_roles),
    Kind.BACKEND_REQUEST: lambda views, entry: views.backends.requests.fold(*entry.with_roles),
}
_TABLE_FOLDS: Final[_Folds] = {
    Kind.CHECK_REQUEST: lambda views, entry: views.approvals.fold_request(entry.log_id, entry.body),
    Kind.CHECK_ANSWER: _fold_check_response,
    Kind.APPROVAL_RELEASE: lambda views, entry: views.approvals.fold_release(entry.author, entry.body),
    Kind.STANDINGS: lambda views, entry: views.standings.fold(entry.author, entry.body),
    Kind.FISCAL_MARK: lambda views, entry: views.fiscal_marks.fold(entry.body),
    **{kind: partial(_fold_manager_claim, kind) for kind in MANAGER_CLAIM_KINDS},
    **{kind: partial(_fold_payout, kind) for kind in PAYOUT_KINDS},
    Kind.COMPLETED_TOP_UP: _fold_completion,
    Kind.SIGHTING: lambda views, entry: views.cards.fold_sighting(*entry.with_roles),
    Kind.TICKET_LIST: lambda views, entry: views.tickets.fold_list(*entry.with_roles),
    Kind.WRISTBAND_BLOCK: lambda views, entry: views.blocks.fold(*entry.with_roles),
    Kind.SOLD_OUT: lambda views, entry: views.sold_out.fold(*entry.with_roles, time_ms=entry.time_ms),
    Kind.CARRIED: lambda views, entry: views.carried.fold(entry.body, entry.time_ms, entry.author.serial),
    Kind.DOUBLE_SPEND: lambda views, entry: views.proofs.fold(entry.body),
}
_CONTROL_FOLDS: Final = _REPLAYED_FOLDS | _TABLE_FOLDS

REPLAYED_KINDS: Final = frozenset(_REPLAYED_FOLDS)
"""Rare entries whose views are not saved. A checkpoint retains these entries, and a restart applies them again."""
BACKGROUND_KINDS: Final = frozenset({Kind.RECEIPT})
"""Earlier releases fill their ordinary control logs with these acknowledgements."""
