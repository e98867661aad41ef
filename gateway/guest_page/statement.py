"""A wristband's balance and history as a guest sees them, read from the ledger."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain
from typing import Final, NamedTuple

from gateway.settlement.accounting.ledger import WristbandPostings
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import VenueRoot
from mesh.core.codec import decode_validated
from mesh.core.kinds import Kind, Lane, Operation
from mesh.entries.fields import BODY, KIND, TIME_MS
from mesh.entries.sale import LineKind, decode_sale
from mesh.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.errors import PeerError
from mesh.limits import SALE_TENDERS_MAX
from mesh.views.night.provisional import find_finality
from mesh.views.register.sales import product_names
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.case_status import find_resolution
from mesh.views.wristbands.decisions import blocking_conflicts
from mesh.views.wristbands.payouts import SignedPayout, paid_out_minor
from mesh.views.wristbands.reissues import outgoing_reissues

_NEARBY_ENTRIES: Final = 2
"""The entries after a tap that include its SALE, unless the order had further payments."""


class Activity(Enum):
    TOP_UP = auto()
    PURCHASE = auto()
    VOID = auto()
    REFUND = auto()
    CASH_PAYOUT = auto()
    MOVED_IN = auto()
    MOVED_OUT = auto()
    REIMBURSEMENT = auto()


_ACTIVITIES: Final[dict[int, Activity]] = {
    Operation.ISSUE: Activity.TOP_UP,
    Operation.TOP_UP: Activity.TOP_UP,
    Operation.SALE: Activity.PURCHASE,
    Operation.VOID: Activity.VOID,
    Operation.REFUND: Activity.REFUND,
    Operation.PAYOUT: Activity.CASH_PAYOUT,
    Operation.REISSUE: Activity.MOVED_IN,
    MOVED_AWAY: Activity.MOVED_OUT,
}


class Item(NamedTuple):
    """A line of an order. `name` is empty if the amount was typed in, or the price list is unknown."""

    kind: LineKind
    name: str
    quantity: int


@dataclass(frozen=True, slots=True)
class Movement:
    activity: Activity
    time_ms: int
    """By the clock of the device."""
    place: str
    delta_minor: int
    items: tuple[Item, ...] = ()


@dataclass(frozen=True, slots=True)
class Statement:
    wristband: bytes
    balance_minor: int
    """Allows for `unexplained_minor` and `paid_before_minor`, and is never negative: the venue bears an overdraft."""
    movements: tuple[Movement, ...]
    """Oldest first."""
    payouts: tuple[SignedPayout, ...] = ()
    has_gaps: bool = False
    """True if the wristband was used at a device whose entries have not arrived."""
    unexplained_minor: int = 0
    """The net effect of those taps, if the wristband's newest record shows it."""
    is_blocked: bool = False
    is_replaced: bool = False
    paid_before_minor: int = 0
    """The amount that an offline till moved here, although the office had paid it out for the previous wristband."""


class GuestLedger(VenueLedger):
    """The ledger's read side, with what every request needs computed in advance."""

    def __init__(self, rows: LedgerRows, root: VenueRoot) -> None:
        super().__init__(rows, root)
        holdings = self.reports.holdings()
        holdings.fold_closes()
        self.is_complete = not find_finality(holdings).is_provisional
        """True if every bar that is known to have opened has closed, and the ledger has all of its entries."""
        logs = self._logs.by_id.values()
        self.newest_ms = max((holdings.last_ms[log.log_id] for log in logs if log.lane is Lane.MONEY), default=0)
        """The time of the newest entry in any money log, by its author's clock."""
        self.config = self.document()
        self.last_seqs = {log.number: log.highest_head().head_seq for log in logs}
        self._names = {log.number: log.certificate.name for log in logs}
        self._product_name = product_names(self._logs.catalogue.known())

    def statement(self, wristband: bytes) -> Statement | None:
        """Return None if the wristband has no taps."""
        transactions, postings = self._accounts.history(wristband)
        if not transactions:
            return None
        account = postings.account
        unexplained_minor = self._unexplained_minor(postings)
        paid_before_minor = self.reports.paid_before_reissue(wristband, account)
        return Statement(
            wristband,
            max(0, account.balance_minor + unexplained_minor - paid_before_minor),
            tuple(sorted(self._movements(account), key=lambda movement: (movement.time_ms, -movement.delta_minor))),
            account.payouts,
            postings.has_holes,
            unexplained_minor,
            self._is_blocked(wristband, account),
            bool(outgoing_reissues(account)),
            paid_before_minor,
        )

    def _movements(self, account: WristbandAccount) -> Iterator[Movement]:
        taps = [tx for tx in account.counted if tx.operation != CORRECTED and tx.amount_minor]
        self._rows.prefetch_entries((tx.log, tx.seq, tx.seq + _NEARBY_ENTRIES) for tx in taps)
        for tx in taps:
            activity, time_ms = _ACTIVITIES[tx.operation], self._time_ms(tx.log, tx.seq, tx.entry_id)
            items = self._items(tx) if activity in {Activity.PURCHASE, Activity.REFUND} else ()
            yield Movement(activity, time_ms, self._names[tx.log], tx.delta_minor, items)
        for credit in account.borne:
            time_ms = self._time_ms(credit.log, credit.seq, credit.entry_id)
            yield Movement(Activity.REIMBURSEMENT, time_ms, "", credit.amount_minor)

    def _time_ms(self, log: int, seq: int, id_prefix: bytes) -> int:
        stored = (data for entry_id, data in self._rows.entries(log, seq, seq) if entry_id.startswith(id_prefix))
        return next((int(decode_validated(data)[TIME_MS]) for data in stored), 0)

    def _items(self, tap: Transaction) -> tuple[Item, ...]:
        """Find the order that a tap paid for. Its SALE entry follows the last of its payments."""
        ranges = ((1, _NEARBY_ENTRIES), (_NEARBY_ENTRIES + 1, 2 * SALE_TENDERS_MAX))
        pages = (self._rows.entries(tap.log, tap.seq + first, tap.seq + last) for first, last in ranges)
        for _, data in chain.from_iterable(pages):
            if tap.tap_id in data and (fields := decode_validated(data))[KIND] == Kind.SALE:
                with suppress(PeerError):  # A quarantined entry is stored too.
                    order = decode_sale(fields[BODY]).order
                    return tuple(
                        Item(line.kind, self._product_name(order.catalogue, line.product), abs(line.quantity))
                        for line in order.lines
                    )
        return ()

    def _unexplained_minor(self, postings: WristbandPostings) -> int:
        account = postings.account
        is_one_chain = not (account.conflicts or account.uncounted or account.claims or outgoing_reissues(account))
        if not postings.has_holes or not is_one_chain or not account.counted:
            return 0
        records = (decode_record(self._logs.tap(tx).written[:RECORD_BYTES]) for tx in account.counted)
        newest = max(records, key=lambda record: record.seq)
        return newest.balance - paid_out_minor(account.payouts) - account.balance_minor

    def _is_blocked(self, wristband: bytes, account: WristbandAccount) -> bool:
        if any(find_resolution(account, conflict)[0] is None for conflict in blocking_conflicts(account)):
            return True
        if all(tx.operation != Operation.REISSUE for tx in account.counted):
            return False
        return ReissueTracker(self._rows, self._logs, ()).is_reissued_twice(
            wristband, self._accounts.account, lambda other: self._accounts.history(other)[0]
        )
