"""What a guest who asks "where did my money go" is shown: the last lines of a wristband, newest first. Pure.

The lines come from the merged logs. What the wristband itself shows and no log here tells of comes first, as the
wristband has it: how much, and which device wrote it. So a spare reader sees what was paid at the one that died.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.entries.transaction import BLANK, CORRECTED, CREDITS, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import WristbandRecord, decode_record, parent_field, record_hash
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.reimbursements import SpendBranch, spend_branches
from mesh.views.wristbands.view import WristbandsView
from reader.card import ValidWristband
from reader.wristbands.authorisation import DeclineReason, PresentedWristband, TapRefusal

LINES_SHOWN: Final = 5
_CREDITING: Final = CREDITS | {CORRECTED}


@dataclass(frozen=True, slots=True)
class AccountLine:
    """One change of a wristband's balance."""

    operation: Operation | None
    """None where only the wristband tells of it."""
    change_minor: int
    device_name: str
    balance_minor: int
    """What the wristband held afterwards."""
    log_id: bytes = b""
    seq: int = 0
    """Where its signed entry is; no log where only the wristband tells of it."""


@dataclass(frozen=True, slots=True)
class MiniStatement:
    """What is known of a wristband's money beyond its balance."""

    lines: tuple[AccountLine, ...] = ()
    account_minor: int = 0
    """What the venue's ledger has for it."""
    sides: tuple[tuple[AccountLine, ...], ...] = ()
    """Where it was copied: what was paid on each side of the double spend. One of them is its owner's."""
    shortfall_minor: int = 0
    """How much more the venue's ledger has than the wristband shows; 0 where entries are missing: nobody can tell."""
    signed_record: bytes = b""
    """The record on the wristband, sealed: what a correction is about."""


EMPTY_STATEMENT: Final = MiniStatement()


def empty_statement(presented: PresentedWristband) -> MiniStatement:
    """For whoever has no logs to look into."""
    return EMPTY_STATEMENT


def mini_statement(
    presented: PresentedWristband,
    cards: WristbandsView,
    name_of: Callable[[bytes], str],
    writer_name: Callable[[WristbandRecord], str],
) -> MiniStatement:
    """`name_of` names the author of a log, `writer_name` the device that a record names."""
    card, view = presented.card, presented.view
    account, told = cards.account(card), _logged_lines(cards, card, name_of)
    on_card = [r for r in (view.record, view.previous) if r is not None] if isinstance(view, ValidWristband) else []
    lines = dict(told.values())
    known = {data: decode_record(data) for data in lines} | {record.encode(): record for record in on_card}
    before = {parent_field(record.version, record_hash(data)): record for data, record in known.items()}
    for record in on_card:
        parent = before.get(record.parent)
        if record.encode() not in lines and parent is not None:
            change = record.balance - parent.balance
            lines[record.encode()] = AccountLine(None, change, writer_name(record), record.balance)
    newest_first = sorted(lines, key=lambda data: decode_record(data).seq, reverse=True)
    return MiniStatement(
        lines=tuple(lines[data] for data in newest_first[:LINES_SHOWN]),
        account_minor=account.balance_minor,
        sides=side_lines(cards, card, name_of) if account.conflicts else (),
        shortfall_minor=_shortfall(view.record, cards, account) if told and isinstance(view, ValidWristband) else 0,
        signed_record=view.sealed if isinstance(view, ValidWristband) else b"",
    )


def _logged_lines(
    cards: WristbandsView, card: bytes, name_of: Callable[[bytes], str]
) -> dict[Transaction, tuple[bytes, AccountLine]]:
    """What the logs tell of a card: the record that each counted tap wrote, and its line."""
    counted, log_ids = set(cards.account(card).counted), cards.log_ids()
    told = {}
    for fact, written in cards.taps(card):
        if fact.operation != MOVED_AWAY and fact in counted:
            change = fact.amount_minor if fact.operation in _CREDITING else -fact.amount_minor
            log_id = log_ids[fact.log]
            place = (decode_record(written).balance, log_id, fact.seq)
            told[fact] = written, AccountLine(fact.named_operation, change, name_of(log_id), *place)
    return told


def side_lines(
    cards: WristbandsView, card: bytes, name_of: Callable[[bytes], str]
) -> tuple[tuple[AccountLine, ...], ...]:
    """What was paid on each side of a copied wristband's double spends."""
    told = _logged_lines(cards, card, name_of)
    return tuple(tuple(told[fact][1] for fact in side.taps) for side in disputed_sides(cards, card))


def disputed_sides(cards: WristbandsView, card: bytes) -> list[SpendBranch]:
    """The sides of a copied wristband's double spends, in the order in which this device heard of them.

    Staff names a side by its number, so what arrives in the meantime comes last and changes no number.
    """
    found = spend_branches(cards.account(card))
    heard = {fact: number for number, (fact, _) in enumerate(cards.taps(card))} if found else {}
    return sorted(found, key=lambda side: heard[side.taps[0]])


def _shortfall(shown: WristbandRecord, cards: WristbandsView, account: WristbandAccount) -> int:
    """Only where somebody gave up each write that no entry tells of; whether it was the right one, the till asks."""
    written = {fact.written for fact in account.counted} | {BLANK}
    read = {fact.consumed for fact in account.counted} | {record_hash(shown.encode())[:HASH_PREFIX_BYTES]}
    if not all(cards.given_up_by(record) for record in read - written):
        return 0
    return max(0, account.balance_minor - shown.balance)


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
        DeclineReason.REPLACED,
    }
)
"""Where the wristband is of no use any more, and a new one can have its money."""


def statement_for_refusal(
    refusal: TapRefusal,
    presented: PresentedWristband,
    roles: Collection[Role],
    account_of: Callable[[PresentedWristband], MiniStatement],
) -> MiniStatement:
    """What a screen shows of the money of a wristband that was refused: nothing where this device cannot move it."""
    if Role.TILL not in roles or refusal.reason not in REISSUE_REASONS:
        return EMPTY_STATEMENT
    account = account_of(presented)
    is_moved = refusal.reason is DeclineReason.REPLACED and account.account_minor <= 0
    return EMPTY_STATEMENT if is_moved else account
