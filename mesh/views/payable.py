"""How much of an account a bank payout may pay now, and why it is held back (docs/spec/payouts.md)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, TypeAlias

from mesh.entries.bank_payout import BankPayout, PayoutMethod
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.case_status import find_resolution
from mesh.views.wristbands.decisions import blocking_conflicts
from mesh.views.wristbands.payouts import PayoutState, SignedPayout, has_rivals, in_doubt_minor, rivals_of
from mesh.views.wristbands.reissues import outgoing_reissues, paid_before_reissue_minor, record_after_reissue
from mesh.views.wristbands.standing import TapRef
from mesh.views.wristbands.statement import (
    AccountStatement,
    WitnessedRecord,
    account_statement,
    missing_writes,
    records_read,
    records_replaced,
)
from mesh.views.wristbands.view import WristbandsView

ReadEntry: TypeAlias = Callable[[bytes, int], Iterable[bytes]]
"""Returns the encoded entries at a log id and seq."""


class Hold(StrEnum):
    """A reason not to pay an account now."""

    BLOCKED = "blocked"
    DOUBLE_REISSUE = "double_reissue"
    MISSING_TAPS = "missing_taps"
    """The only reason that a manager may override. The amount allows for what the wristband's records show."""
    RESERVED = "reserved"
    RIVAL_PAYOUT = "rival_payout"
    PAYOUT_IN_DOUBT = "payout_in_doubt"
    OVERDRAWN = "overdrawn"
    """Only for a signed payout: its account no longer covers it."""


HOLD_TEXTS: Final = {
    Hold.BLOCKED: "the wristband is blocked by an open case",
    Hold.DOUBLE_REISSUE: "the balance comes from a wristband that was replaced twice",
    Hold.MISSING_TAPS: "some of the wristband's taps have not arrived",
    Hold.RESERVED: "money is reserved for an unfinished order, such as a cash payout",
    Hold.RIVAL_PAYOUT: "another run pays the same balance",
    Hold.PAYOUT_IN_DOUBT: "a payout signed by a revoked or untrusted manager may already have paid the balance",
    Hold.OVERDRAWN: "the balance has fallen since the payout was signed",
}


@dataclass(frozen=True, slots=True)
class Payable:
    card: bytes
    amount_minor: int
    """What a payout would pay, if nothing holds it back. 0 for an unknown wristband."""
    holds: tuple[Hold, ...]
    payouts: tuple[SignedPayout, ...]
    is_replaced: bool

    def draft(self, run: bytes, claim: bytes, method: PayoutMethod, payee: bytes) -> BankPayout:
        """Return the body that pays `amount_minor`, which must not be 0."""
        earlier = tuple(payout.id for payout in self.payouts if not payout.is_reversed)
        return BankPayout(run, claim, self.card, self.amount_minor, method, payee, earlier)


def assess_payable(views: DeviceViews, card: bytes, read_entry: ReadEntry) -> Payable:
    """Return what a reissue would move, less what was already paid out for the same money.

    `read_entry` is called only for the taps of :func:`taps_to_read`, which most wristbands do not have.
    """
    return _assess(views, card, _statement(views, card, read_entry))


def _assess(views: DeviceViews, card: bytes, statement: AccountStatement) -> Payable:
    cards = views.cards
    account, predecessors = cards.account(card), cards.predecessors(card)
    reasons = {
        Hold.BLOCKED: _has_open_case(account),
        Hold.DOUBLE_REISSUE: bool(cards.duplicate_reissues(card)),
        Hold.MISSING_TAPS: bool(statement.missing or statement.provisional_minor),
        Hold.RESERVED: bool(views.approvals.open(card)),
        Hold.RIVAL_PAYOUT: has_rivals(account.payouts),
        Hold.PAYOUT_IN_DOUBT: any(in_doubt_minor(one.payouts) for one in (account, *predecessors)),
    }
    amount_minor = min(max(0, statement.movable_minor - paid_before_reissue_minor(predecessors)), AMOUNT_MINOR_MAX)
    holds = tuple(hold for hold, applies in reasons.items() if applies)
    return Payable(card, amount_minor, holds, account.payouts, bool(outgoing_reissues(account)))


def release_holds(views: DeviceViews, payout: SignedPayout, read_entry: ReadEntry) -> tuple[Hold, ...]:
    """Return the reasons to cancel a pending payout instead of releasing it, given what has arrived since."""
    cards, card = views.cards, payout.body.card
    statement = _statement(views, card, read_entry)
    holds = set(_assess(views, card, statement).holds) - {Hold.MISSING_TAPS, Hold.RIVAL_PAYOUT}
    if rivals_of(payout, cards.account(card).payouts):
        holds.add(Hold.RIVAL_PAYOUT)
    elif statement.available_minor < paid_before_reissue_minor(cards.predecessors(card)):
        holds.add(Hold.OVERDRAWN)
    return tuple(hold for hold in Hold if hold in holds)


def released_rivals(views: DeviceViews, payout: SignedPayout) -> list[SignedPayout]:
    """Return the rivals of a payout that may have reached a bank. While there is one, its file must not be written."""
    rivals = rivals_of(payout, views.cards.payouts.of(payout.body.card))
    return [rival for rival in rivals if rival.state is not PayoutState.PENDING]


def taps_to_read(cards: WristbandsView, card: bytes) -> list[TapRef]:
    """Return the taps whose entries show records of this wristband that have no entry of their own."""
    return [*_reissues(cards, card), *missing_writes(cards, card)]


def _reissues(cards: WristbandsView, card: bytes) -> list[TapRef]:
    return [cards.ref(card, reissue) for reissue in outgoing_reissues(cards.account(card))]


def _statement(views: DeviceViews, card: bytes, read_entry: ReadEntry) -> AccountStatement:
    cards = views.cards
    replaced = {
        record for tap in _reissues(cards, card) for record in records_replaced(read_entry(tap.log_id, tap.seq), tap)
    }
    records = sorted(replaced - set(map(record_after_reissue, replaced)))
    for tap in missing_writes(cards, card):
        records += records_read(read_entry(tap.log_id, tap.seq), tap)
    return account_statement(cards, card, [witness_record(views, record) for record in records])


def witness_record(views: DeviceViews, sealed: bytes) -> WitnessedRecord:
    """Verify a record. A revoked device's signature counts as none, so that it cannot vouch for a top-up."""
    signer = views.devices.sealer(sealed)
    if signer is None or signer.serial in views.trust.revocations:
        return WitnessedRecord(sealed, None)
    return WitnessedRecord(sealed, signer.log_key)


def _has_open_case(account: WristbandAccount) -> bool:
    """A resolved case may leave the wristband blocked, but it has settled how much the guest is owed."""
    return any(find_resolution(account, conflict)[0] is None for conflict in blocking_conflicts(account))
