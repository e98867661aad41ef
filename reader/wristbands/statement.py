"""The mini statement of a balance enquiry: a wristband's latest transactions, newest first.

Lines come from the replicated logs. Changes that only the wristband's two records reveal are included too, so a spare
reader can show what was paid at a reader that failed.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.payments.entries.transaction import CORRECTED, CREDITS, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, parent_field, record_hash
from mesh.payments.views.wristbands.decisions import is_decided, rejected_records
from mesh.payments.views.wristbands.reimbursements import SpendBranch, spend_branches
from mesh.payments.views.wristbands.statement import account_statement
from mesh.payments.views.wristbands.top_up_voids import find_top_up_voids
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.values import replace
from reader.card import InconsistentWristband, UnreadableWristband, ValidWristband
from reader.orders.operations import OPERATIONS, TOP_UP_VOID, OperationInfo
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal
from reader.wristbands.unlogged_records import balance_at_reader, witnesses_in_memory

LINES_SHOWN: Final = 5
_CREDITING: Final = CREDITS | {CORRECTED}


@dataclass(frozen=True, slots=True)
class AccountLine:
    """One change of a wristband's balance."""

    operation: Operation | None
    """None if the change is known only from the wristband."""
    change_minor: int
    device_name: str
    balance_minor: int
    """The balance after the change."""
    log_id: bytes = b""
    seq: int = 0
    """With `log_id`, the position of the TAP entry, if there is one."""
    is_top_up_void: bool = False

    @property
    def info(self) -> OperationInfo:
        assert self.operation is not None
        return TOP_UP_VOID if self.is_top_up_void else OPERATIONS[self.operation]


@dataclass(frozen=True, slots=True)
class MiniStatement:
    lines: tuple[AccountLine, ...] = ()
    account_minor: int = 0
    """The balance according to the ledger."""
    sides: tuple[tuple[AccountLine, ...], ...] = ()
    """For a cloned wristband, the transactions on each side (branch) of the double spend."""
    shortfall_minor: int = 0
    """The excess of the ledger balance over the wristband's; 0 if entries are missing."""
    signed_record: bytes = b""
    """The wristband's current record, which a correction consumes."""
    withheld_minor: int = 0
    """The part of `account_minor` that the wristband shows to be spent, although no valid entry does."""
    deducted_minor: int = 0
    """The part of the wristband's balance that a manager has debited, or that is held back as unpaid ticket credit."""
    crew_allowance_minor: int = 0
    is_clone: bool = True
    """False if the `sides` are on a single chip, such as a replaced one that a finder has used."""

    @property
    def movable_minor(self) -> int:
        """The amount to offer for a reissue."""
        return self.account_minor - self.withheld_minor


EMPTY_STATEMENT: Final = MiniStatement()


def empty_statement(presented: PresentedWristband) -> MiniStatement:
    return EMPTY_STATEMENT


def mini_statement(
    presented: PresentedWristband,
    wristbands: WristbandsView,
    name_of: Callable[[bytes], str],
    writer_name: Callable[[bytes], str],
) -> MiniStatement:
    """Build the statement. `name_of` names a log's device, and `writer_name` the writer of an encoded record."""
    card, view = presented.card, presented.view
    account, logged = wristbands.account(card), _logged_lines(wristbands, card, name_of)
    on_chip = [r for r in (view.record, view.previous) if r is not None] if isinstance(view, ValidWristband) else []
    rejected = rejected_records(account)
    lines = dict(line for transaction, line in logged.items() if transaction.written not in rejected)
    known = {data: decode_record(data) for data in lines} | {record.encode(): record for record in on_chip}
    parents = {parent_field(record.version, record_hash(data)): record for data, record in known.items()}
    for record in on_chip:
        parent = parents.get(record.parent)
        if record.encode() not in lines and parent is not None:
            change = record.balance - parent.balance
            lines[record.encode()] = AccountLine(None, change, writer_name(record.encode()), record.balance)
    if on_chip and (current := on_chip[0].encode()) in lines:
        lines[current] = replace(lines[current], balance_minor=presented.usable_minor)
    newest_first = sorted(lines, key=lambda data: decode_record(data).seq, reverse=True)
    statement = account_statement(wristbands, card, witnesses_in_memory(wristbands, card, records_on_chip(presented)))
    return MiniStatement(
        lines=tuple(lines[data] for data in newest_first[:LINES_SHOWN]),
        account_minor=account.balance_minor,
        sides=side_lines(wristbands, card, name_of),
        shortfall_minor=max(0, _shortfall(view.record, wristbands) - presented.settlement.held_minor)
        if (logged or account.adjustments) and isinstance(view, ValidWristband)
        else 0,
        signed_record=view.sealed if isinstance(view, ValidWristband) else b"",
        withheld_minor=max(0, account.balance_minor - statement.movable_minor),
        deducted_minor=presented.settlement.deducted_minor + presented.usable_minor - presented.free_minor,
        crew_allowance_minor=min(presented.free_minor, presented.settlement.likely_allowance_minor()),
        is_clone=account.is_cloned,
    )


def records_on_chip(presented: PresentedWristband) -> list[WristbandRecord]:
    """Return the records that the wristband shows for its own account, including one by an unknown writer."""
    match presented.view:
        case ValidWristband(record=record, previous=previous):
            records = [record, previous]
        case InconsistentWristband(slots=slots):
            records = list(slots)
        case UnreadableWristband(unproven=unproven):
            records = [unproven]
        case _:
            records = []
    return [record for record in records if record is not None and record.card == presented.card]


def _logged_lines(
    wristbands: WristbandsView, card: bytes, name_of: Callable[[bytes], str]
) -> dict[Transaction, tuple[bytes, AccountLine]]:
    """Map each valid tap of a wristband to the record that it wrote and its statement line."""
    valid, log_ids = set(wristbands.account(card).counted), wristbands.log_ids()
    taps, logged = list(wristbands.taps(card)), {}
    voids = find_top_up_voids((transaction, decode_record(written)) for transaction, written in taps)
    for transaction, written in taps:
        if transaction.operation != MOVED_AWAY and transaction in valid:
            change = transaction.amount_minor if transaction.operation in _CREDITING else -transaction.amount_minor
            log_id = log_ids[transaction.log]
            details = (decode_record(written).balance, log_id, transaction.seq, transaction in voids)
            logged[transaction] = written, AccountLine(transaction.named_operation, change, name_of(log_id), *details)
    return logged


def side_lines(
    wristbands: WristbandsView, card: bytes, name_of: Callable[[bytes], str]
) -> tuple[tuple[AccountLine, ...], ...]:
    """Return the lines on each side of a cloned wristband's double spends, unless a manager has decided them all."""
    if is_decided(wristbands.account(card)):
        return ()
    logged = _logged_lines(wristbands, card, name_of)
    return tuple(
        tuple(logged[transaction][1] for transaction in side.taps if transaction.is_posted)
        for side in disputed_sides(wristbands, card)
    )


def disputed_sides(wristbands: WristbandsView, card: bytes) -> list[SpendBranch]:
    """Return the sides of a double spend in arrival order, so that the numbers shown to staff stay stable."""
    sides = spend_branches(wristbands.account(card))
    arrival = {transaction: number for number, (transaction, _) in enumerate(wristbands.taps(card))} if sides else {}
    return sorted(sides, key=lambda side: arrival[next(tap for tap in side.taps if tap.is_posted)])


def _shortfall(current: WristbandRecord, wristbands: WristbandsView) -> int:
    """Return the shortfall only if every write is explained. A till checks who aborted one before it corrects."""
    return max(0, (balance_at_reader(wristbands, current).exact_minor or 0) - current.balance)


REISSUE_REASONS: Final = frozenset(
    {
        DeclineReason.HELD,
        DeclineReason.OLDER_STATE,
        DeclineReason.COPY,
        DeclineReason.UNVOUCHED,
        DeclineReason.UNKNOWN_WRITER,
        DeclineReason.SLOTS_DISAGREE,
        DeclineReason.OVERWRITTEN,
        DeclineReason.UNREADABLE,
        DeclineReason.WORN_OUT,
        DeclineReason.LOCKED,
        DeclineReason.UNKEYED,
        DeclineReason.REPLACED,
        DeclineReason.PAID_OUT,
    }
)
"""Declines after which a wristband is unusable, but its account can move to a new one."""


def statement_for_refusal(
    refusal: TapRefusal,
    presented: PresentedWristband,
    roles: Collection[Role],
    account_of: Callable[[PresentedWristband], MiniStatement],
) -> MiniStatement:
    """Return the statement to show with a decline: empty unless this device can reissue the wristband."""
    if Role.TILL not in roles or refusal.reason not in REISSUE_REASONS:
        return EMPTY_STATEMENT
    account = account_of(presented)
    is_moved = refusal.reason in {DeclineReason.REPLACED, DeclineReason.PAID_OUT} and account.movable_minor <= 0
    standing = presented.standing
    is_futile = standing is not None and (standing.is_rejected_copy or standing.is_predecessor_paid_out)
    return EMPTY_STATEMENT if is_moved or is_futile else account
