"""A wristband's balance with the history that explains it, for the office and the guest page."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.errors import PeerError
from mesh.limits import SALE_TENDERS_MAX
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.sale import LineKind, SaleBody, decode_sale
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import Reimbursement, SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.allowance import is_allowance
from mesh.payments.views.wristbands.cases import CaseSource, read_entry
from mesh.payments.views.wristbands.statement import AccountStatement, wristband_statement
from mesh.payments.views.wristbands.top_up_voids import is_top_up_void
from mesh.values import replace

NEARBY_ENTRIES: Final = 2
"""A tap's ADJUSTMENT is this many entries before it. Its SALE is at most as far after it, unless payments follow."""


class Activity(Enum):
    TOP_UP = auto()
    TOP_UP_CORRECTION = auto()
    PURCHASE = auto()
    VOID = auto()
    REFUND = auto()
    CASH_PAYOUT = auto()
    MOVED_IN = auto()
    MOVED_OUT = auto()
    REIMBURSEMENT = auto()
    CREW_ALLOWANCE = auto()


_ACTIVITIES: Final[dict[int, Activity]] = {
    Operation.ISSUE: Activity.TOP_UP,
    Operation.TOP_UP: Activity.TOP_UP,
    Operation.SALE: Activity.PURCHASE,
    Operation.VOID: Activity.VOID,
    Operation.REFUND: Activity.REFUND,
    Operation.DEPOSIT_RETURN: Activity.REFUND,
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
    """One change of the balance. All of a wristband's payments towards one order are one movement."""

    activity: Activity | Reason
    """A `Reason` stands for a manager's adjustment."""
    time_ms: int
    """By the clock of the device."""
    place: str
    delta_minor: int
    items: tuple[Item, ...] = ()
    is_part_payment: bool = False
    """True if the rest of the order was paid in another way."""
    taps: tuple[Transaction, ...] = ()
    note: str = ""
    """The manager's note, which guests must not see."""
    receipt: SaleBody | None = None


class AccountHistory(NamedTuple):
    account: WristbandAccount
    statement: AccountStatement
    movements: tuple[Movement, ...]
    """Oldest first. With the account's bank payouts, they sum to its posted balance."""


def account_history(source: CaseSource, card: bytes) -> AccountHistory:
    wristbands = source.wristband_source()
    account, statement = wristbands.cards.account(card), wristband_statement(wristbands, card)
    movements = list(_tap_movements(source, account))
    movements += (
        Movement(Activity.REIMBURSEMENT, _time_ms(source, credit), "", credit.amount_minor) for credit in account.borne
    )
    for reissue, _, amount_minor in account.carried:
        is_debt = (amount_minor > 0) == (reissue.operation == MOVED_AWAY)
        activity = Reason.OWN_PURCHASES if is_debt else _ACTIVITIES[reissue.operation]
        movements.append(Movement(activity, _time_ms(source, reissue), "", amount_minor))
    for signed in account.adjustments:
        body = signed.body
        device = None if body.serial is None else wristbands.devices.by_serial(body.serial)
        place = "" if device is None else device.name
        movements.append(Movement(body.reason, _time_ms(source, signed), place, body.wristband_minor, note=body.note))
    return AccountHistory(
        account, statement, tuple(sorted(movements, key=lambda movement: (movement.time_ms, -movement.delta_minor)))
    )


def _tap_movements(source: CaseSource, account: WristbandAccount) -> Iterator[Movement]:
    taps = [txn for txn in account.counted if txn.operation != CORRECTED and txn.amount_minor]
    taps.sort(key=attrgetter("log", "seq"))
    while taps:
        first = taps.pop(0)
        activity = Activity.TOP_UP_CORRECTION if _corrects_top_up(source, first) else _ACTIVITIES[first.operation]
        if is_allowance(first):
            activity = Activity.CREW_ALLOWANCE
        place = source.genesis(first.log).certificate.name
        movement = Movement(activity, _time_ms(source, first), place, first.delta_minor, taps=(first,))
        can_have_order = activity in {Activity.PURCHASE, Activity.REFUND, Activity.VOID}
        if not can_have_order or (sale := _find_sale(source, first)) is None:
            yield movement
            continue
        payments = {(first.author, first.operation, tender.reference) for tender in sale.tenders}
        parts = (first, *(txn for txn in taps if (txn.author, txn.operation, txn.tap_id) in payments))
        taps = [txn for txn in taps if txn not in parts]
        yield replace(
            movement,
            delta_minor=sum(txn.delta_minor for txn in parts),
            items=tuple(
                Item(line.kind, source.product_name(sale.order.catalogue, line.product), abs(line.quantity))
                for line in sale.order.lines
            ),
            is_part_payment=len(parts) < len(sale.tenders),
            taps=parts,
            receipt=sale,
        )


def _corrects_top_up(source: CaseSource, txn: Transaction) -> bool:
    if txn.operation == Operation.PAYOUT:
        entry = read_entry(source, txn)
        return entry is not None and is_top_up_void(decode_tap(entry.body))
    if txn.operation != Operation.TOP_UP or txn.seq <= NEARBY_ENTRIES:
        return False
    return any(entry.kind == Kind.ADJUSTMENT for entry in source.entries_at(txn.log, txn.seq - NEARBY_ENTRIES))


def _time_ms(source: CaseSource, position: Transaction | Reimbursement | SignedAdjustment) -> int:
    entry = read_entry(source, position)
    return 0 if entry is None else entry.time_ms


def _find_sale(source: CaseSource, tap: Transaction) -> SaleBody | None:
    """Find the order that a tap paid for. Its SALE entry follows the last of its payments."""
    ranges = ((1, NEARBY_ENTRIES), (NEARBY_ENTRIES + 1, 2 * SALE_TENDERS_MAX))
    pages = (source.entries_at(tap.log, tap.seq + first, tap.seq + last) for first, last in ranges)
    return find_receipt(tap, chain.from_iterable(pages))


def find_receipt(tap: Transaction, later_entries: Iterable[Entry]) -> SaleBody | None:
    for entry in later_entries:
        if entry.kind == Kind.SALE and tap.tap_id in entry.body:
            with suppress(PeerError):  # A quarantined entry is stored too.
                return decode_sale(entry.body)
    return None
