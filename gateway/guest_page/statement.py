"""A wristband's balance and history as a guest sees them, read from the ledger."""

from dataclasses import dataclass

from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import VenueRoot
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.tickets.duplicates import held_duplicates
from mesh.payments.views.tickets.view import TicketsView
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.case_status import find_resolution
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.movements import NEARBY_ENTRIES, Movement, account_history
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import with_predecessors
from mesh.payments.views.wristbands.terms import Term, Terms, balance_terms, deducted_minor
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class Statement:
    wristband: bytes
    terms: Terms
    movements: tuple[Movement, ...]
    """Oldest first."""
    payouts: tuple[SignedPayout, ...] = ()
    has_gaps: bool = False
    """True if the wristband was used at a device whose entries have not arrived."""
    is_blocked: bool = False
    is_replaced: bool = False
    was_reported_lost: bool = False
    unconfirmed_minor: int = 0
    """Top-ups that the balance does not include, because only unproven records show them."""
    has_cancelled_credit: bool = False
    """True if the balance includes ticket credit that the shop has cancelled."""

    @property
    def held_back_minor(self) -> int:
        """The part of `own_minor` that waits for a decision about a previous wristband."""
        return deducted_minor(self.terms, Term.UNDECIDED_CHARGE)

    @property
    def own_minor(self) -> int:
        """The page's balance: the guest's own money, of which the office may hold back some or all."""
        return sum(self.terms.values()) + self.held_back_minor

    @property
    def may_be_owed(self) -> bool:
        return bool(self.own_minor or self.unconfirmed_minor)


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
            wristband=wristband,
            terms=balance_terms(statement),
            movements=tuple(movement for movement in movements if movement.delta_minor),
            payouts=tuple(map(self._dated_at_export, account.payouts)),
            has_gaps=statement.has_gaps,
            is_blocked=self._is_blocked(wristband, account),
            is_replaced=bool(outgoing_reissues(account)),
            was_reported_lost=self._holdings.views.blocks.was_reported(wristband, self._accounts.wristbands()),
            unconfirmed_minor=statement.unconfirmed_minor,
            has_cancelled_credit=self._has_cancelled_credit(wristband),
        )

    def _dated_at_export(self, payout: SignedPayout) -> SignedPayout:
        """Correcting a return sends no money, so its time is not that of the transfer."""
        if not payout.correction or payout.state is not PayoutState.RELEASED:
            return payout
        release = self.payouts.releases(payout.body.run)[0]
        entries = self._rows.entries(release.log, release.seq, release.seq)
        return replace(payout, changed_ms=min(decode_entry(data).time_ms for _, data in entries))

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
