"""A wristband's balance and history as a guest sees them, read from the ledger."""

from __future__ import annotations

from dataclasses import dataclass

from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import VenueRoot
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.tickets.duplicates import held_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.case_status import find_resolution
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.movements import NEARBY_ENTRIES, Movement, account_history
from mesh.payments.views.wristbands.payouts import SignedPayout
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import with_predecessors


@dataclass(frozen=True, slots=True)
class Statement:
    wristband: bytes
    balance_minor: int
    """What a bank payout would pay if nothing held it back."""
    movements: tuple[Movement, ...]
    """Oldest first."""
    payouts: tuple[SignedPayout, ...] = ()
    has_gaps: bool = False
    """True if the wristband was used at a device whose entries have not arrived."""
    unexplained_minor: int = 0
    """The net effect of those taps, as far as the wristband's records prove it."""
    is_blocked: bool = False
    is_replaced: bool = False
    paid_before_minor: int = 0
    """The amount that an offline till moved here, although the office had paid it out for the previous wristband."""
    unconfirmed_minor: int = 0
    """Top-ups that the balance does not include, because only unproven records show them."""
    held_back_minor: int = 0
    """The part of the balance that waits for a decision about a previous wristband."""
    has_cancelled_credit: bool = False
    """True if the balance includes ticket credit that the shop has cancelled."""
    crew_allowance_minor: int = 0
    """What the wristband can spend beyond `balance_minor`."""

    @property
    def may_be_owed(self) -> bool:
        return bool(self.balance_minor or self.unconfirmed_minor)


class GuestLedger(VenueLedger):
    """The ledger's read side, with what every request needs computed in advance."""

    def __init__(self, rows: LedgerRows, root: VenueRoot) -> None:
        super().__init__(rows, root, read_only=True)
        holdings = self.reports.holdings()
        holdings.fold_closes()
        self.is_complete = not find_finality(holdings).is_provisional
        """True if every bar that is known to have opened has closed, and the ledger has all of its entries."""
        logs = self._logs.by_id.values()
        self.newest_ms = max((holdings.last_ms[log.log_id] for log in logs if log.lane is Lane.MONEY), default=0)
        """The time of the newest entry in any money log, by its author's clock."""
        self.config = self.document()
        self.last_seqs = {log.number: log.highest_head().head_seq for log in logs}
        self._cases = self.reports.cases()
        self._cases.devices = holdings.views.devices
        self._ingest.sightings.cards()  # Loaded here, so that no request waits for them.
        self._ingest.load_decisions()
        self._holdings = holdings
        for log, entry in self._logs.manager_entries({Kind.TICKET_LIST}):
            holdings.views.tickets.fold_list(log.log_id, entry.seq, entry.id, log.certificate.roles, entry.body)
        for log, entry in self._logs.manager_entries({Kind.WRISTBAND_BLOCK}):
            holdings.views.blocks.fold(log.log_id, entry.seq, entry.id, log.certificate.roles, entry.body)

    def statement(self, wristband: bytes) -> Statement | None:
        """Return None if the wristband has no taps."""
        if not (taps := self._rows.taps(wristband)):
            return None
        self._rows.prefetch_entries((tx.log, max(0, tx.seq - NEARBY_ENTRIES), tx.seq + NEARBY_ENTRIES) for tx in taps)
        account, statement, movements = account_history(self._cases, wristband)
        return Statement(
            wristband,
            statement.own_minor,
            tuple(movement for movement in movements if movement.delta_minor),
            account.payouts,
            statement.has_gaps,
            statement.unposted_minor,
            self._is_blocked(wristband, account),
            bool(outgoing_reissues(account)),
            statement.movable_minor - statement.owed_minor,
            statement.unconfirmed_minor,
            min(statement.own_minor, statement.held_back_minor),
            self._has_cancelled_credit(wristband),
            crew_allowance_minor=statement.crew_allowance_minor,
        )

    def _has_cancelled_credit(self, wristband: bytes) -> bool:
        """Read only the loads just before this guest's top-ups. The office reports duplicates on other wristbands."""
        tickets = TicketsView(cards := self._accounts.wristbands(), self._holdings.views.tables)
        members = with_predecessors(cards, wristband) if tickets.is_used else ()
        for tap in (tap for one in members for tap in cards.account(one).counted if tap.operation == Operation.TOP_UP):
            for batch in self._holdings.batches(cards.log_id(tap), max(1, tap.seq - NEARBY_ENTRIES), tap.seq):
                tickets.fold_loads(batch)
        return tickets.is_used and any(one.cancelled_minor for one in held_duplicates(tickets, wristband))

    def _is_blocked(self, wristband: bytes, account: WristbandAccount) -> bool:
        if self._holdings.views.blocks.in_force(wristband, self._accounts.wristbands()):
            return True
        if any(find_resolution(account, conflict)[0] is None for conflict in blocking_conflicts(account)):
            return True
        if all(tx.operation != Operation.REISSUE for tx in account.counted):
            return False
        reissues = ReissueTracker(self._rows, self._logs, ())
        return bool(reissues.duplicates(wristband, self._accounts.account, self._accounts.transactions))
